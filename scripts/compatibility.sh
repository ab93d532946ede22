#!/usr/bin/env bash
# Fails if a program that was written for a release no longer compiles. The programs are those of the release
# itself that use only public items: integration tests, examples, the server, benchmarks and the downstream
# example. Each package of a release loses its library, and depends on that of this checkout instead.
set -euo pipefail

# Each release: its version, its commit, and its recording in raft-server/tests/recorded.
releases=("0.1.0 8f323cd 0.1.0" "0.1.1 11a992f format-4")
crates=(raft-core raft-storage raft-transport-mem raft-transport-quic raft-server raft-testkit)
target_dir="$1"
workspace="$target_dir/compatibility"

# add_release VERSION COMMIT RECORDING
add_release() {
    local directory="$workspace/$1" prefix="released-${1//./-}" crate
    if ! git cat-file -e "$2" 2>/dev/null; then
        echo "release $1 (commit $2) is not in this clone: git fetch --unshallow" >&2
        exit 1
    fi
    if ! git diff --stat --exit-code "$2" -- "raft-server/tests/recorded/$3"; then
        echo "the recording of release $1 was changed (above): restore it from commit $2" >&2
        exit 1
    fi
    mkdir "$directory"
    git archive "$2" | tar --extract --directory "$directory"
    rm "$directory"/Cargo.{toml,lock}
    for crate in "${crates[@]}"; do
        rm -f "$directory/$crate"/{src/lib.rs,build.rs}
        sed -i -e "0,/^name = .*/s//name = \"$prefix-$crate\"/" -e '/^raft-storage = { path = "\."/d' \
            -e "/^\[dependencies\]/a $crate.workspace = true" "$directory/$crate/Cargo.toml"
        members+=("$1/$crate")
    done
    sed -i "0,/^name = .*/s//name = \"$prefix-bench\"/" "$directory/bench/Cargo.toml"
    printf '\n[lib]\nname = "bench"\n' >>"$directory/bench/Cargo.toml"
    sed -i -e "0,/^name = .*/s//name = \"$prefix-downstream\"/" -e '/^\[workspace\]/d' \
        -e 's/path = "[^"]*"/workspace = true/' "$directory/raft-testkit/downstream-example/Cargo.toml"
    printf '\n[lib]\nname = "downstream_example"\n' >>"$directory/raft-testkit/downstream-example/Cargo.toml"
    members+=("$1/bench" "$1/raft-testkit/downstream-example")
}

rm -rf "$workspace"
mkdir -p "$workspace"
# With the features of the workspace, the dependencies are compiled already.
cp -r Cargo.lock scripts/same-features "$workspace"
members=(same-features)
for release in "${releases[@]}"; do
    read -r version commit recording <<<"$release"
    add_release "$version" "$commit" "$recording"
done
# Warnings do not break a program. Cargo would warn of the profiles of packages that no release has.
sed -e "/^members = /,/^]/c members = [$(printf '"%s", ' "${members[@]}")]" -e "s|path = \"|&$PWD/|" \
    -e '/^\[workspace.lints.rust\]/a warnings = "allow"' \
    -e '/^\(bench-groups\|sharded-example\)\.opt-level/d' Cargo.toml >"$workspace/Cargo.toml"

"${CARGO:-cargo}" check --target-dir "$target_dir" --manifest-path "$workspace/Cargo.toml" \
    --workspace --all-features --bins --examples --test '*'
echo "the programs of the releases compile"
