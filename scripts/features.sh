#!/usr/bin/env bash
# Checks what a build of the whole workspace hides: crates with fewer features, and what each depends on.
set -euo pipefail

cargo="${CARGO:-cargo}"

# forbid PATTERN SELECTION...: fails if the selected packages depend on a crate or a feature that matches.
forbid() {
    local tree
    tree="$("$cargo" tree "${@:2}" -e normal --prefix none --format '{p} {f}')"
    if grep -E "$1" <<<"$tree"; then
        echo "cargo build ${*:2} must not compile this (above)" >&2
        exit 1
    fi
}

forbid '^(rocksdb|axum|clap|mimalloc|openssl) ' -p raft-server --no-default-features --features certificates,client,metrics,quic
forbid '^(rocksdb|openssl) ' -p raft-server --no-default-features --features service
forbid '^(rocksdb|quinn|prometheus-client) ' -p raft-server --no-default-features
forbid '^(rocksdb|quinn) ' -p raft-server --no-default-features --features metrics
forbid '^(rocksdb|rcgen|raft-server-node) ' -p raft-server-client
forbid '^(rocksdb|quinn|hyper|rustls) ' -p raft-server-etcd-client
forbid '^(rocksdb |raft-server( |-[^ng]))' -p raft-testkit --all-features
forbid 'test-util|conformance|^raft-testkit ' -p raft-server
forbid 'test-util' -p bench

# Nothing can depend on a crate that is only a program.
features_of() {
    "$cargo" tree "$@" --prefix none --format '{p} {f}' | sed -e 's/ (\*)$//' -e '/^$/d' -e '/^bench-groups /d' -e '/^bench-service /d' -e '/^sharded-example /d' | sort -u
}
if ! diff <(features_of -p same-features -e normal,build) <(features_of --workspace --exclude downstream-example --exclude tcp-example --exclude tutorials -e normal,build,dev); then
    echo "scripts/same-features/Cargo.toml lacks crates or features of the workspace (above)" >&2
    exit 1
fi

"$cargo" clippy -p downstream-example --all-targets -- -D warnings
for features in "" certificates client metrics quic service; do
    "$cargo" clippy -p raft-server --no-default-features --features "$features" -- -D warnings
done
