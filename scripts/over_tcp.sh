#!/usr/bin/env bash
# Runs a command in a network namespace of its own, in which nodes and native clients use TCP. The namespace drops
# the datagrams that QUIC needs. Smaller ones pass, so that benchmarks can still measure the cost of one.
#
# usage: over_tcp.sh COMMAND [ARGUMENT...]
set -euo pipefail

if [ $# -eq 0 ]; then
    echo "usage: $0 COMMAND [ARGUMENT...]" >&2
    exit 2
fi
rules='table inet over_tcp { chain input { type filter hook input priority 0; udp length >= 1208 drop; }; }'
# shellcheck disable=SC2016 # The inner shell expands them.
exec unshare --map-root-user --net bash -ec 'ip link set lo up; nft -f - <<<"$0"; exec "$@"' "$rules" "$@"
