#!/usr/bin/env bash
# Builds the trial in bench/groups/examples/upgrade with the crates of the last release and with those of this checkout,
# and runs its upgrades.
set -euo pipefail

target_dir="$1"
read -r _ commit _ < <(tail -n 1 scripts/releases.txt)
released="$target_dir/upgrade-groups/$commit"

# Cargo tells the packages of the two workspaces apart by their versions.
# build WORKSPACE NAME
build() {
    "${CARGO:-cargo}" build --manifest-path "$1/Cargo.toml" --target-dir "$target_dir" \
        -p bench-groups -p same-features --example upgrade
    cp "$target_dir/debug/examples/upgrade" "$released/groups-$2"
}

if [ "$(git show "$commit:Cargo.toml" | grep -m 1 '^version')" = "$(grep -m 1 '^version' Cargo.toml)" ]; then
    echo "this checkout has the version of the last release: raise it in Cargo.toml" >&2
    exit 1
fi
mkdir -p "$released"
git archive "$commit" | tar --extract --directory "$released"
cp -r bench/groups/examples "$released/bench/groups"
build "$released" released
build . current
"$released/groups-current" "$released/groups-released"
