#!/usr/bin/env bash
# packages.sh TARGET_DIR PREFIX
# Packages every crate under its own name and as PREFIX-NAME, and builds each from the packages alone. Three of
# our names belong to other projects on the public index. The libraries keep their names in both forms.
set -euo pipefail
source scripts/builds.sh

cargo="${CARGO:-cargo}"
directory="$1/packages"
prefix="$2"
crates=(raft-core raft-storage raft-transport-mem raft-transport-quic raft-server raft-testkit
    raft-inline-tasks raft-server-{allocator,node,groups,protocol,client,etcd-client,port,operations,program,store,service,daemon,cli})
version="$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)"

link_compiled_rocksdb "$1"
export CARGO_TARGET_DIR="$directory/build" CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0

# `documentation` is set only here: under the original name it could lead to the crate of another project.
rename() {
    local workspace="$1" crate name manifest
    for crate in "${crates[@]}"; do
        name="$prefix-$crate"
        manifest="$workspace/${crate/raft-server-/raft-server/}/Cargo.toml"
        manifest="${manifest/raft-inline-tasks/raft-transport-quic/inline-tasks}"
        sed -i "0,/^name = .*/s||name = \"$name\"\ndocumentation = \"https://docs.rs/$name\"|" \
            "$manifest"
        printf '\n[lib]\nname = "%s"\n' "${crate//-/_}" >>"$manifest"
        sed -i "s/^$crate = { path/$crate = { package = \"$name\", path/" "$workspace"/{,*/,*/*/}Cargo.toml
        sed -i "s/^$crate\.opt-level/$name.opt-level/" "$workspace/Cargo.toml"
    done
}

# Builds unpacked packages instead of letting `cargo package` verify them: that treats the other crates as
# published, and so as unchanged since the last run.
package_and_build() {
    local workspace="$1" unpacked="$1-unpacked" name
    shift
    "$cargo" package --manifest-path "$workspace/Cargo.toml" --no-verify --allow-dirty "${@/#/--package=}"
    rm -rf "$unpacked"
    mkdir "$unpacked"
    cp Cargo.lock "$unpacked"
    printf '[workspace]\nresolver = "3"\nmembers = ["*-%s"]\n[patch.crates-io]\n' "$version" >"$unpacked/Cargo.toml"
    for name in "$@"; do
        mv "$CARGO_TARGET_DIR/package/$name-$version.crate" "$directory"
        tar --extract --touch --file "$directory/$name-$version.crate" --directory "$unpacked"
        echo "$name.path = \"$name-$version\"" >>"$unpacked/Cargo.toml"
    done
    "$cargo" build --manifest-path "$unpacked/Cargo.toml" --workspace --lib --bins --examples
}

# Builds the documentation of an unpacked package with the features that its manifest selects for docs.rs.
document() {
    local manifest="$1/Cargo.toml" settings dependencies
    settings="$(sed -n '/^\[package.metadata.docs.rs\]/,/^$/p' "$manifest")"
    local selection=(--manifest-path "$manifest")
    selection+=($(sed -n -e 's/^\(.*-features\) = true/--\1/p' -e 's/.*"\(.*\)".*/--features=\1/p' <<<"$settings"))
    dependencies="$("$cargo" tree "${selection[@]}" -e normal --prefix none)"
    if grep '^rocksdb ' <<<"$dependencies"; then
        echo "$manifest: docs.rs would have to compile RocksDB" >&2
        exit 1
    fi
    "$cargo" doc --no-deps --lib "${selection[@]}"
}

copy_workspace "$directory/own"
package_and_build "$directory/own" "${crates[@]}"

copy_workspace "$directory/renamed"
rename "$directory/renamed"
package_and_build "$directory/renamed" "${crates[@]/#/$prefix-}"
# The store, and the crates above it, cannot be built without RocksDB.
for crate in "${crates[@]}"; do
    [[ "$crate" != raft-server-@(store|service|daemon|cli) ]] || continue
    document "$directory/renamed-unpacked/$prefix-$crate-$version"
done

ls "$directory"/*.crate
echo "the workspace to publish from is $directory/renamed"
