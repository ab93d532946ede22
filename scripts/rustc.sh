#!/usr/bin/env bash
# Stands before rustc (.cargo/config.toml). In the profile dev it compiles test programs without optimisation. They
# spend their time in the libraries, which stay optimised; a profile cannot tell a library from its tests.
# Not sh: dash would drop the variable CARGO_BIN_EXE_raft-server.
# The random tests of the store spend theirs in their own code too.
[ "${CARGO_PKG_NAME:-}" != raft-server-store ] || exec "$@"
case " $* " in
    *" --test "*"debug-assertions=on "* | *"debug-assertions=on "*"--test "*) exec "$@" -C opt-level=0 ;;
    *) exec "$@" ;;
esac
