#!/usr/bin/env bash
# Measures raft-server and etcd side by side. Builds etcd 3.7 and a load generator with Go; without Go it installs
# Debian's etcd-server if no password is needed for that, and names it otherwise. Arguments after the target directory
# are those of peers-bench; try --help.
set -euo pipefail

target_dir="$1"
shift
source scripts/debian.sh
source scripts/go.sh

go_load=()
if find_new_etcd "$target_dir"; then
    go -C scripts/etcd/go build -o "$target_dir/tools/go-load" ./load
    go_load=(--go-load "$target_dir/tools/go-load")
elif ! command -v etcd >/dev/null 2>&1; then
    if ! install_packages etcd-server; then
        echo "etcd is missing. On Debian and Ubuntu: sudo apt-get install -y etcd-server" >&2
        exit 1
    fi
    # The package starts a node, which would take part of the machine.
    as_root systemctl disable --now etcd >/dev/null 2>&1 || true
fi

"${CARGO:-cargo}" build --release -p peers-bench --bin peers-bench
exec "$target_dir/release/peers-bench" "${go_load[@]}" --json "$target_dir/bench/peers.json" "$@"
