#!/usr/bin/env bash
# Stands before rustc (.cargo/config.toml), and makes the profile dev quicker in two ways that a profile cannot.
# Not sh: dash would drop the variable CARGO_BIN_EXE_raft-server.

# rustc discards its incremental results when its working directory differs, as it does for each clone that shares a
# target directory. So it works in one directory beside those results, with links to the crates of this clone.
work_in_one_directory() {
    local argument entry directory=
    for argument; do
        # A crate elsewhere, such as a copy of an example, has no link there.
        [[ $argument != *.rs || $argument =~ ^(raft-|bench/|scripts/|/) ]] || return 0
        [[ $argument != incremental=/* ]] || directory="${argument#*=}/../sources"
    done
    [ -n "$directory" ] && mkdir -p "$directory" || return 0
    for entry in raft-*/ bench/ scripts/; do
        entry="${entry%/}"
        [ "$directory/$entry" -ef "$entry" ] || ln -sfn "$PWD/$entry" "$directory/$entry" || return 0
    done
    cd -P "$directory" || exit
}
[ ! scripts/rustc.sh -ef "$0" ] || work_in_one_directory "$@"

# Test programs are not optimised: they spend their time in the libraries. The random tests of the store do not.
[ "${CARGO_PKG_NAME:-}" != raft-server-store ] || exec "$@"
case " $* " in
    *" --test "*"debug-assertions=on "* | *"debug-assertions=on "*"--test "*) exec "$@" -C opt-level=0 ;;
    *) exec "$@" ;;
esac
