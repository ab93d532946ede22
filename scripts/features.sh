#!/usr/bin/env bash
# Checks raft-server without its default features, which a build of the whole workspace always turns on.
set -euo pipefail

cargo="${CARGO:-cargo}"

for features in "" client; do
    selection=(-p raft-server --no-default-features --features "$features")
    dependencies="$("$cargo" tree "${selection[@]}" -e normal --prefix none)"
    if grep -E '^(rocksdb|axum|clap|mimalloc) ' <<<"$dependencies"; then
        echo "raft-server with the features [$features] depends on what only the server needs (above)" >&2
        exit 1
    fi
    "$cargo" clippy --release "${selection[@]}" -- -D warnings
done
