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
    printf '[package]\nname = "reader"\nedition = "2024"\n\n' >"$project/Cargo.toml"
    dependencies_in "$document" | sed "s|$repository|file://$PWD|" >>"$project/Cargo.toml"
    # As a doctest, an example needs no `main` and may have hidden lines.
    example_in "$document" | sed 's|^|//! |' >"$project/src/lib.rs"
    # This one continues a tutorial, with which scripts/tutorials compiles it. Only its dependencies are built.
    ! grep -q '^//! use super::' "$project/src/lib.rs" || : >"$project/src/lib.rs"
    cp Cargo.lock "$project"
    TMPDIR="$project" "${CARGO:-cargo}" test --quiet --doc --manifest-path "$project/Cargo.toml"
done
