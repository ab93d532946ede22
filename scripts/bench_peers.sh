#!/usr/bin/env bash
# Measures raft-server and etcd side by side. Builds etcd 3.7 with Go; without Go it installs Debian's etcd-server
# if no password is needed for that, and names it otherwise. Arguments after the target directory are those of
# peers-bench; try --help.
set -euo pipefail

target_dir="$1"
shift
source scripts/go.sh

if ! find_new_etcd "$target_dir" && ! command -v etcd >/dev/null 2>&1; then
    install="apt-get install -y etcd-server"
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
        echo "etcd is missing. On Debian and Ubuntu: sudo $install" >&2
        exit 1
    fi
    echo "installing: $install" >&2
    apt-get update -q && DEBIAN_FRONTEND=noninteractive $install
    # The package starts a node, which would take part of the machine.
    systemctl disable --now etcd >/dev/null 2>&1 || true
fi

cd bench/peers
CARGO_TARGET_DIR="$target_dir/peers" cargo run --release -- \
    --load "$target_dir/release/load" --json "$target_dir/bench/peers.json" "$@"
