#!/usr/bin/env bash
# Puts programs of several releases of etcd into TARGET_DIR/tools/etcd-releases/RELEASE, unless they are there.
set -euo pipefail

if [ "$#" = 0 ]; then
    echo "usage: $0 TARGET_DIR [3.4|3.5|3.6|3.7]..." >&2
    exit 2
fi
target_dir="$(realpath -m "$1")"
shift
[ "$#" != 0 ] || set -- 3.4 3.5 3.6 3.7
cd "$(dirname "$0")/../.."
source scripts/go.sh

version_3_4=3.4.16
# From 3.5.20 on, a promotion reaches the bucket `members`. The trial needs a release in which it does not.
version_3_5=3.5.16
version_3_6=3.6.5

fail() {
    echo "$1" >&2
    exit 1
}

need_go() {
    find_go "$target_dir" || fail "Go $go_version is missing. Put it on PATH, or micromamba, which then installs it"
}

# Release 3.4 is no Go module with a version.
install_3_4() {
    command -v micromamba >/dev/null || fail "etcd 3.4 needs micromamba. Or put etcd and etcdctl 3.4 into $directory"
    micromamba create --yes --quiet --prefix "$draft/package" --override-channels --channel conda-forge \
        "etcd=$version_3_4" >&2
    cp "$draft/package/bin/etcd" "$draft/package/bin/etcdctl" "$draft/bin"
}

# Takes a version and programs. `go install` refuses etcd's modules, because they replace each other.
build() {
    local program
    need_go
    go -C "$draft" mod init release 2>/dev/null
    for program in "${@:2}"; do
        go -C "$draft" get -tool "go.etcd.io/etcd/$program/v3@v$1"
    done
    go -C "$draft" build -o "$draft/bin/" tool
    mv "$draft/bin/server" "$draft/bin/etcd"
}

for release; do
    directory="$target_dir/tools/etcd-releases/$release"
    draft="$directory.draft"
    [ ! -x "$directory/etcd" ] || continue
    rm -rf "$draft" "$directory"
    mkdir -p "$draft/bin"
    case "$release" in
        3.4) install_3_4 ;;
        3.5) build "$version_3_5" server etcdutl ;;
        3.6) build "$version_3_6" server ;;
        3.7)
            need_go
            find_new_etcd "$target_dir"
            ln -s ../../etcd/etcd ../../etcd/etcdctl ../../etcd/etcdutl "$draft/bin"
            ;;
        *) fail "\`$release\` is none of 3.4, 3.5, 3.6 and 3.7" ;;
    esac
    mv "$draft/bin" "$directory"
    rm -rf "$draft"
done
