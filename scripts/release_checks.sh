#!/usr/bin/env bash
# Runs one of the checks that RELEASING.md describes.
#
# usage: release_checks.sh TARGET_DIR deny|advisories|minimum-rust|macos
set -euo pipefail

[ "$#" = 2 ] || { sed -n '2,4s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
target_dir="$(realpath -m "$1")"
cd "$(dirname "$0")/.."
source scripts/tools.sh

macos=aarch64-apple-darwin
libraries=(raft-core raft-storage raft-transport-{mem,quic} raft-testkit raft-server)

# These checks link nothing, so that they need neither RocksDB's library nor optimised build scripts.
use_quick_builds() {
    use_minimum_rust "$target_dir" "$macos"
    export CARGO_TARGET_DIR="$target_dir/minimum-rust" ROCKSDB_LIB_DIR="$target_dir"
    export CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_INCREMENTAL=0
}

# Crates that compile C need Apple's headers. An entry for the library that a crate links turns its build script off.
check_macos() {
    local library options=()
    for library in mimalloc "ring_core_$(sed -n '/^name = "ring"/{n;s/.*"\(.*\)"/\1/;y/./_/;p;}' Cargo.lock)_" bzip2 z; do
        options+=(--config "target.$macos.$library.rustc-cfg=[]")
    done
    # What the build script of openssl-sys finds for OpenSSL 3.0.
    options+=(--config "target.$macos.openssl.version_number='30000000'")
    options+=(--config "target.$macos.openssl.rustc-cfg=[$(printf "'%s'," openssl ossl{101,102{,f,h},110{,f,g,h},111{,b,c,d},300})]")
    # The header of RocksDB's C interface needs only those of the compiler.
    export "BINDGEN_EXTRA_CLANG_ARGS_${macos//-/_}=-ffreestanding"
    cargo check --locked --lib --all-features --target "$macos" "${options[@]}" "${libraries[@]/#/--package=}"
}

case "$2" in
    deny) find_tool "$target_dir" cargo-deny && cargo deny --locked check bans licenses sources ;;
    advisories) find_tool "$target_dir" cargo-deny && cargo deny --locked check advisories ;;
    minimum-rust)
        use_quick_builds
        cargo check --locked --workspace --all-targets
        ;;
    macos)
        use_quick_builds
        check_macos
        ;;
    *) echo "there is no check \`$2\`: choose from deny, advisories, minimum-rust and macos" >&2 && exit 2 ;;
esac
