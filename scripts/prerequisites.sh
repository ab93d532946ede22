#!/usr/bin/env bash
# Installs what is missing to build this repository (on Debian, as scripts/debian.sh says), names it
# elsewhere, and warns before a long build.
set -euo pipefail
source scripts/debian.sh

target_dir="${CARGO_TARGET_DIR:-target}"

if ! command -v cargo >/dev/null 2>&1; then
    cat >&2 <<'TEXT'
cargo is missing. Install Rust from https://rustup.rs, or with:
    curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh
then open a new terminal and run the same command again.
TEXT
    exit 1
fi

wanted="$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)"
found="$(rustc --version | cut -d ' ' -f 2)"
oldest="$(printf '%s\n%s\n' "$wanted" "$found" | sort -V | head -n 1)"
if [ "$oldest" != "$wanted" ]; then
    echo "rustc is $found, this repository needs $wanted or newer: rustup update stable" >&2
    exit 1
fi

has_libclang() {
    local directory
    for directory in ${LIBCLANG_PATH:-} /usr/lib/llvm-*/lib /usr/lib/*-linux-gnu /usr/lib64 /usr/lib \
        /usr/local/lib /opt/homebrew/opt/llvm/lib /usr/local/opt/llvm/lib; do
        # Not libclang-cpp, which is another library that is often installed without libclang.
        compgen -G "$directory/libclang.so*" >/dev/null && return 0
        compgen -G "$directory/libclang-[0-9]*.so*" >/dev/null && return 0
        compgen -G "$directory/libclang.dylib" >/dev/null && return 0
    done
    return 1
}

# RocksDB is C++, and its Rust bindings are generated with libclang. The package clang has both.
missing=()
c++ --version >/dev/null 2>&1 || missing+=("a C++ compiler")
has_libclang || missing+=("libclang (package clang or libclang-dev; clang-devel on Fedora)")

if [ "${#missing[@]}" -gt 0 ]; then
    printf 'missing to compile RocksDB: %s\n' "${missing[@]}" >&2
    if ! install_packages clang; then
        echo "install a C++ compiler and libclang, and try again. On Debian and Ubuntu:" \
            "sudo apt-get update && sudo apt-get install -y clang" >&2
        exit 1
    fi
fi

# The server links the system's OpenSSL, which cargo finds with pkg-config.
if [ -z "${OPENSSL_DIR:-}${OPENSSL_LIB_DIR:-}" ] && ! pkg-config --exists openssl 2>/dev/null; then
    echo "missing to compile the server: pkg-config and the headers of OpenSSL (openssl-devel on Fedora)" >&2
    if ! install_packages libssl-dev pkg-config; then
        echo "install them, and try again. On Debian and Ubuntu:" \
            "sudo apt-get update && sudo apt-get install -y libssl-dev pkg-config" >&2
        exit 1
    fi
fi

# Otherwise the build fails after minutes, with an error in a header of RocksDB.
version_of() {
    echo __clang_major__ __GNUC__ | "$1" -E -P -x c++ - 2>/dev/null | tail -n 1
}
for compiler in clang++ c++; do
    # As scripts/accelerator/c++ chooses: clang++ is of no use without the headers of a C++ library.
    "$compiler" -x c++ -fsyntax-only -include string /dev/null 2>/dev/null || continue
    read -r clang gcc <<<"$(version_of "$compiler")"
    if { [ "$clang" = __clang_major__ ] && [ "$gcc" -lt 11 ]; } ||
        { [ "$clang" != __clang_major__ ] && [ "$clang" -lt 10 ]; }; then
        echo "$compiler is too old for RocksDB, which needs g++ 11 or clang 10 (C++20):" \
            "$("$compiler" --version | head -n 1)" >&2
        exit 1
    fi
    break
done

profile="${1:-debug}"
[ -z "${ROCKSDB_LIB_DIR:-}" ] && [ ! -e "$target_dir/$profile/build/rocksdb-objects" ] || exit 0
# Cargo calls the compiler that CXX names, and not the accelerator.
if [ "$profile" = debug ] && [ "${ACCELERATE:-}" != no ] && [ -z "${CXX:-}" ] && scripts/prebuilt_rocksdb.sh "$target_dir"; then
    exit 0
fi
compgen -G "$target_dir/$profile/build/librocksdb-sys-*/out/librocksdb.a" >/dev/null ||
    echo "The first build compiles RocksDB and takes some minutes; later ones reuse it (in $target_dir)."
