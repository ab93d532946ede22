#!/usr/bin/env bash
# Runs the last release and this checkout in alternating turns, and fails if this checkout needs more of anything. The
# first run builds the release from its commit.
#
# usage: guard.sh TARGET_DIR, which has raft-server in the profile release. A tuned program would hide a loss.
set -euo pipefail

if [ "$#" != 1 ]; then
    echo "usage: $0 TARGET_DIR" >&2
    exit 2
fi
target_dir="$(realpath -m "$1")"
export CARGO_TARGET_DIR="$target_dir"
cd "$(dirname "$0")/.."
source scripts/builds.sh

cargo="${CARGO:-cargo}"
read -r version commit < <(tail -n 1 scripts/releases.txt)
released="$target_dir/tools/optimised-$version-$(rustc --version | cut -d ' ' -f 2)"

# Takes a package whose program has the same name. The build shares the dependencies in the target directory, and puts
# back the program that it replaces there.
build_released() (
    built="$target_dir/release/$1"
    [ ! -x "$released/$1" ] || return 0
    extract_release_for_shared_target "$commit" "$released/source"
    if [ -e "$built" ]; then
        ln -f "$built" "$built.current"
        trap 'rm -f "$built" && mv "$built.current" "$built"' EXIT
    fi
    cd "$released/source"
    "$cargo" build --release --locked --package "$1" --bin "$1"
    mv "$built" "$released/$1"
)

build_released raft-server
build_released bench-groups
"$cargo" build --release --package peers-bench --bin guard
"$cargo" build --release --package bench-groups

status=0
"$target_dir/release/guard" --baseline "$released/raft-server" || status=1
"$target_dir/release/bench-groups" --baseline "$released/bench-groups" --seconds 2 --idle-groups 3000 || status=1
exit "$status"
