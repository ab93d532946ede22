#!/usr/bin/env bash
# Builds what a reader copies from each document: its first block of dependencies and the example below that,
# as a project outside of the checkout. The crates come from the last commit, through a git URL.
set -euo pipefail
source scripts/builds.sh

repository="$(sed -n 's/^repository = "\(.*\)"/\1/p' Cargo.toml)"
project="$(mktemp -d)"
trap 'rm -rf "$project"' EXIT
mkdir "$project/src"

link_compiled_rocksdb "$1"
export CARGO_TARGET_DIR="$1/packages/build" CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0

documents="$(git grep --files-with-matches --fixed-strings "git = \"$repository\"" -- '*.md')"
for document in $documents; do
    echo "== $document"
    rest="$(sed -n '/^\[\(dev-\)\?dependencies\]/,$p' "$document")"
    printf '[package]\nname = "reader"\nedition = "2024"\n\n' >"$project/Cargo.toml"
    sed -e '/^```/Q' -e "s|$repository|file://$PWD|" <<<"$rest" >>"$project/Cargo.toml"
    # As a doctest, an example needs no `main` and may have hidden lines.
    sed -n '/^```rust/,${s|^|//! |p; /```$/q}' <<<"$rest" >"$project/src/lib.rs"
    cp Cargo.lock "$project"
    TMPDIR="$project" "${CARGO:-cargo}" test --quiet --doc --manifest-path "$project/Cargo.toml"
done
