#!/usr/bin/env bash
# prebuilt_rocksdb.sh TARGET_DIR
# Installs conda-forge's build of our version of RocksDB into tools of the target directory, where
# scripts/accelerator/c++ finds it for the profile dev. Fails without micromamba, and where that build does not run.
set -euo pipefail

version="$(sed -n '/^name = "librocksdb-sys"/{n;s/.*+\(.*\)"/\1/p;}' Cargo.lock)"
[ "$(uname)" = Linux ] && [ -z "${ROCKSDB_COMPILE:-}" ] || exit 1
prefix="$(realpath -m "$1")/tools/rocksdb-$version"
[ "$(readlink "$prefix/link/librocksdb.so")" != "$prefix/lib/librocksdb.so" ] || exit 0
# The target directory has moved: what was built names the former place.
[ ! -e "$prefix/check" ] || rm -rf "$prefix" "$1"/debug/{build,.fingerprint}/librocksdb-sys-*
command -v micromamba >/dev/null || exit 1

echo "Installing RocksDB $version of conda-forge in $prefix; ROCKSDB_COMPILE=1 compiles it instead."
rm -rf "$prefix"
timeout 300 micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge \
    "rocksdb=$version=*_default" patchelf >&2

# With their paths as their names, programs find them without a search path. The system's libstdc++ may be too old.
libraries=("$prefix/lib/librocksdb.so" "$prefix/lib/libstdc++.so.6")
for library in "${libraries[@]}"; do
    "$prefix/bin/patchelf" --set-soname "$library" --output "$prefix/renamed" "$library"
    mv "$prefix/renamed" "$library"
done

echo 'void *rocksdb_options_create(void); int main(void) { return !rocksdb_options_create(); }' |
    cc -x c - -x none -Wl,--no-as-needed,--allow-shlib-undefined -lgcc_s "${libraries[@]}" -o "$prefix/check"
"$prefix/check"

# The linker searches this directory, and so sees no other library of conda-forge. The build script of librocksdb-sys
# uses the name `rocksdb` for its own archive, so the stand-in needs a second name.
mkdir "$prefix/link"
ln -s "${libraries[1]}" "$prefix/link/libstdc++.so"
ln -s "${libraries[0]}" "$prefix/link/librocksdb_prebuilt.so"
ln -s "${libraries[0]}" "$prefix/link/librocksdb.so"
