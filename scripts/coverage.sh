#!/usr/bin/env bash
# Shows how many lines of raft-core, of the node and of the groups the random runs reach without any other test. Each line
# with its count is then in `coverage/lines.txt` of the target directory.
#
# usage: coverage.sh TARGET_DIR SEEDS
set -euo pipefail

if [ "$#" != 2 ] || [[ ! $2 =~ ^[1-9][0-9]*$ ]]; then
    echo "usage: $0 TARGET_DIR SEEDS" >&2
    exit 2
fi
target_dir="$(realpath -m "$1")"
seeds="$2"
cd "$(dirname "$0")/.."
source scripts/tools.sh

out="$target_dir/coverage"
testkit="$out/debug/raft-testkit"
sources=(raft-core/src raft-server/node/src raft-server/groups/src)
witness_seeds=1000000

main() {
    local directory
    find_llvm
    # Build scripts write profiles too.
    LLVM_PROFILE_FILE=/dev/null RUSTFLAGS=-Cinstrument-coverage CARGO_TARGET_DIR="$out" CARGO_INCREMENTAL=0 \
        "${CARGO:-cargo}" build --config profile.dev.package.raft-testkit.opt-level=1 --package raft-testkit
    rm -rf "$out/profiles"
    search 0 $((4 * seeds)) --cores
    search "$witness_seeds" "$seeds" --cores
    search 0 $((seeds / 2))
    search 0 $((seeds / 2)) --operator
    search "$witness_seeds" $((seeds / 4)) --operator
    search 0 $((seeds / 8)) --groups
    search 0 $((seeds / 8)) --shards
    search 0 "$seeds" --world

    "$llvm/llvm-profdata" merge --sparse --output "$out/all.profdata" "$out"/profiles/*.profraw
    read_profile show --show-instantiations=false "${sources[@]}" >"$out/lines.txt"
    for directory in "${sources[@]}"; do
        read_profile report "$directory" |
            awk -v name="$directory" '$1 == "TOTAL" { printf "%-24s %6d of %6d lines, %s\n", name, $8 - $9, $8, $10 }'
    done
}

# Sets `llvm` to the directory with its programs. The format of profiles changes with its major version.
find_llvm() {
    local major prefix
    major="$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')"
    prefix="$target_dir/tools/llvm-$major"
    llvm="$(rustc --print target-libdir)/../bin"
    [ ! -x "$llvm/llvm-cov" ] || return 0
    llvm="$prefix/bin"
    [ -x "$llvm/llvm-cov" ] || install_from_conda_forge "$prefix" "llvm-tools=$major" || {
        echo "llvm-cov $major is missing: run \`rustup component add llvm-tools\`, or install micromamba" >&2
        exit 1
    }
}

# Takes the first seed, the number of seeds, and the flag of a runner.
search() {
    echo "swarm ${3:-} --seeds $1..$(($1 + $2))" >&2
    LLVM_PROFILE_FILE="$out/profiles/%p.profraw" "$testkit" swarm ${3:+"$3"} --seeds "$1..$(($1 + $2))" >/dev/null
}

read_profile() {
    "$llvm/llvm-cov" "$1" --instr-profile "$out/all.profdata" "$testkit" "${@:2}"
}

main
