#!/usr/bin/env bash
# Fails if a program that was written for a release no longer compiles. The programs are those of the release
# itself that use only public items: integration tests, examples, the server, benchmarks and the downstream
# example. They become further targets in a copy of the workspace, whose dependencies are compiled already.
set -euo pipefail
source scripts/builds.sh

version=0.1.0
commit=8f323cd
target_dir="$1"
copy="$target_dir/compatibility"
released="$copy/released"

if ! git cat-file -e "$commit" 2>/dev/null; then
    echo "release $version (commit $commit) is not in this clone: git fetch --unshallow" >&2
    exit 1
fi
if ! git diff --stat --exit-code "$commit" -- "raft-server/tests/recorded/$version"; then
    echo "the recording of release $version was changed (above): restore it from commit $commit" >&2
    exit 1
fi

copy_workspace "$copy"
mkdir "$released"
git archive "$commit" | tar --extract --directory "$released"
# In one target directory, cargo takes crates of equal names and versions for the same. Warnings do not
# break a program.
sed -i -e 's/^\(version = "[^"]*\)"/\1+compatibility"/' \
    -e '/^\[workspace.lints.rust\]/a warnings = "allow"' "$copy/Cargo.toml"

add_target() {
    local kind="$1" file="${2#"$released"/}"
    printf '\n[[%s]]\nname = "released-%s"\npath = "../released/%s"\n' "$kind" "${file//[\/.]/-}" "$file" \
        >>"$copy/${file%%/*}/Cargo.toml"
}
for file in "$released"/raft-*/tests/{,*/}main.rs; do
    add_target test "$file"
done
for file in "$released"/raft-*/{examples/*.rs,src/main.rs,src/bin/*/main.rs}; do
    add_target example "$file"
done
for package in bench raft-testkit/downstream-example; do
    rm -r "${copy:?}/$package"
    mv "$released/$package" "$copy/$package"
done

cargo="${CARGO:-cargo}"
"$cargo" check --release --target-dir "$target_dir" --manifest-path "$copy/Cargo.toml" \
    --workspace --bins --test 'released-*' --example 'released-*'
"$cargo" check --release --target-dir "$target_dir/downstream" --all-targets \
    --manifest-path "$copy/raft-testkit/downstream-example/Cargo.toml"
echo "the programs of release $version compile"
