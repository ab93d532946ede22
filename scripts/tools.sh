# shellcheck shell=bash
# Functions of the scripts that need a program written in Rust, or another release of Rust. They run in the root of
# the repository, and install programs only into `tools` of the target directory.

# Prints the version that this repository is tested with.
version_of_tool() {
    case "$1" in
        cargo-deny) echo 0.19.0 ;;
        cargo-nextest) echo 0.9.132 ;;
        mdbook) echo 0.5.2 ;;
    esac
}

# Takes the target directory and a program. Puts it on PATH: downloaded, which takes seconds, or else compiled by cargo.
# A program on PATH is used as it is, unless it is older.
find_tool() {
    local name="$2" version prefix
    version="$(version_of_tool "$name")"
    prefix="$1/tools/$name-$version"
    if [ ! -x "$prefix/bin/$name" ]; then
        ! has_tool "$name" "$version" || return 0
        echo "Installing $name $version in $prefix." >&2
        install_from_conda_forge "$prefix" "$name=$version" 2>/dev/null ||
            download_tool "$prefix" "$name" "$version" || compile_tool "$prefix" "$name" "$version" || {
            echo "$name $version cannot be installed (above). Put it on PATH, and run the same command again" >&2
            return 1
        }
    fi
    export PATH="$prefix/bin:$PATH"
}

has_tool() {
    local found
    found="$("$1" --version 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+){2}' | sed -n 1p)" && [ -n "$found" ] &&
        printf '%s\n' "$2" "$found" | sort --check=quiet -V
}

# Takes a directory and packages.
install_from_conda_forge() {
    command -v micromamba >/dev/null && rm -rf "$1" &&
        timeout 600 micromamba create --yes --quiet --prefix "$1" --override-channels --channel conda-forge "${@:2}" >&2
}

# The build that the makers of cargo-nextest publish. It is moved into place only once it has run.
download_tool() {
    local url part="$1.part"
    url="https://get.nexte.st/$3/$(uname -m)-unknown-linux-gnu.tar.gz"
    [ "$2" = cargo-nextest ] && rm -rf "$1" "$part" && mkdir -p "$part/bin" &&
        curl --proto '=https' -fsL --connect-timeout 10 --max-time 300 -o "$part/archive" "$url" &&
        tar -xzf "$part/archive" --no-same-owner -C "$part/bin" "$2" && rm "$part/archive" &&
        has_tool "$part/bin/$2" "$3" && mv "$part" "$1"
}

# Without optimisation: it would take several times as long, and these programs mostly wait for others.
compile_tool() {
    local features=()
    # The later one needs a newer Rust than this repository does.
    [ "$2" != cargo-nextest ] || { set -- "$1" "$2" 0.9.114 && features=(--no-default-features --features default-no-update); }
    CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 "${CARGO:-cargo}" install --locked --debug --root "$1" \
        --target-dir "$1.build" --config 'profile.dev.package."*".opt-level=0' "${features[@]}" "$2@$3" >&2 &&
        rm -rf "$1.build"
}

# Takes the target directory, and a further target to compile for. Makes `cargo` and `rustc` those of the minimum Rust
# version, from conda-forge or by rustup.
use_minimum_rust() {
    local version prefix
    version="$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)"
    prefix="$1/tools/rust-$version"
    if [ -d "$prefix/lib/rustlib/$2" ] || install_from_conda_forge "$prefix" "rust=$version" "rust-std-$2=$version"; then
        export PATH="$prefix/bin:$PATH"
    elif rustup toolchain install --no-self-update --profile minimal --target "$2" "$version" >&2; then
        export RUSTUP_TOOLCHAIN="$version"
    fi
    unset CARGO RUSTC RUSTDOC
    if [[ "$(rustc --version)" != "rustc $version."* ]]; then
        echo "Rust $version cannot be installed: that needs rustup or micromamba" >&2
        return 1
    fi
}
