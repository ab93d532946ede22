#!/usr/bin/env bash
# Builds the trial in bench/groups/examples/upgrade with the crates of the last release and with those of this checkout,
# and runs its upgrades.
set -euo pipefail

source scripts/builds.sh

target_dir="$1"
read -r _ commit < <(tail -n 1 scripts/releases.txt)
released="$target_dir/upgrade-groups/$commit"

# build WORKSPACE NAME
build() {
    "${CARGO:-cargo}" build --manifest-path "$1/Cargo.toml" --target-dir "$target_dir" \
        -p bench-groups -p same-features --example upgrade
    cp "$target_dir/debug/examples/upgrade" "$released/groups-$2"
}

extract_release_for_shared_target "$commit" "$released"
cp -r bench/groups/examples "$released/bench/groups"
build "$released" released
build . current
"$released/groups-current" "$released/groups-released"
