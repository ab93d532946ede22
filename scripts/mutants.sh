#!/usr/bin/env bash
# mutants.sh TARGET_DIR COMMIT [GROUP...]
# Runs cargo-mutants on the source files that differ from a commit, or on whole groups of files. It builds and
# tests the workspace once for each mistake, and writes its report to `mutants.out` in the target directory.
set -euo pipefail
source scripts/builds.sh

target_dir="$1"
since="$2"
shift 2

files=()
for group in "$@"; do
    case "$group" in
        core | storage) files+=("raft-$group/src/**") ;;
        node) files+=("raft-server/node/src/**") ;;
        kv) files+=(raft-server/{protocol/src/commands,store/src}/"**") ;;
        client) files+=(raft-server/{client/src,port/src,service/src/native_port,protocol/src/{wire,settings}}/"**") ;;
        *) echo "there is no group $group: choose from core, storage, node, kv and client" >&2 && exit 2 ;;
    esac
done
if [ $# = 0 ]; then
    changed="$(git diff --name-only --diff-filter=d "$since" -- 'raft-*/src/*.rs')"
    if [ -z "$changed" ]; then
        echo "no source file differs from $since: name an earlier commit with SINCE"
        exit 0
    fi
    mapfile -t files <<<"$changed"
fi

link_compiled_rocksdb "$target_dir"
# It builds in a temporary copy, so that no mistake remains in the target directory.
unset CARGO_TARGET_DIR
exec "${CARGO:-cargo}" mutants --workspace --test-workspace=true --output "$target_dir" \
    "${files[@]/#/--file=}"
