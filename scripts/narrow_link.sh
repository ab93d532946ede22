#!/usr/bin/env bash
# Measures three members with the default settings, each of which sends to its peers over a narrow link. It prints
# how long the data took, which part of the link it used, and the elections meanwhile. It fails after an election.
#
# usage: narrow_link.sh SERVER entry|entries|snapshot udp|tcp MBIT QUEUE_KB [MTU]
set -euo pipefail

if [ $# -lt 5 ] || [ $# -gt 6 ]; then
    echo "usage: $0 SERVER entry|entries|snapshot udp|tcp MBIT QUEUE_KB [MTU]" >&2
    exit 2
fi
if [ $$ -ne 1 ]; then
    # All servers end with this script, which is the first process of the namespace.
    exec unshare --map-root-user --net --pid --fork --kill-child bash "$0" "$@"
fi
server=$(readlink -f "$1") case=$2 protocol=$3 mbit=$4 queue_kb=$5 mtu=${6:-1500}
work=$(mktemp -d)
pids=()
trap 'kill -KILL "${pids[@]}" 2>/dev/null || true; wait 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
export RAFT_CLIENT=$work/cluster/admin/client.toml RAFT_TIMEOUT=300 no_proxy='*'
value_bytes=$((1536 * 1024 - 1024))

start() {
    "$server" serve --config "cluster/node-$1/node.toml" --data-dir "data-$1" "${@:2}" >>"log-$1" 2>&1 &
    pids[$1]=$!
}

stop() {
    kill -KILL "${pids[$1]}"
    wait "${pids[$1]}" 2>/dev/null || true
    unset "pids[$1]"
}

metric() {
    curl -sm 5 "127.0.0.1$1:8080/metrics" | awk -v name="$2" '$1 == name { print $2 + 0 }'
}

put() {
    head -c "$value_bytes" /dev/urandom | "$server" put "$@" >/dev/null
}

lead() {
    for _ in $(seq 50); do
        [ "$(metric "$1" etcd_server_is_leader)" != 1 ] || return 0
        "$server" transfer "$1" --timeout 5 >/dev/null 2>&1 || true
        sleep 0.5
    done
    echo "node $1 does not become the leader" >&2
    exit 2
}

narrow_links() {
    tc qdisc add dev lo root handle 1: htb
    # No datagram of QUIC is larger than a jumbo frame.
    local node port burst=$((mtu < 9000 ? mtu + 100 : 9100))
    for node in 1 2 3; do
        tc class add dev lo parent 1: classid "1:$node" htb rate 10gbit quantum 1500
        # With a burst of one packet, it queues or drops each datagram of a batch by itself, as a router does.
        tc qdisc add dev lo parent "1:$node" tbf rate "${mbit}mbit" burst "$burst" limit "${queue_kb}kb"
        for port in sport dport; do
            tc filter add dev lo parent 1: protocol ip u32 match ip src "127.0.0.1$node/32" \
                match ip "$port" 7000 0xffff flowid "1:$node"
        done
    done
}

ip link set lo up mtu "$mtu" gso_max_segs 1
if [ "$protocol" = tcp ]; then
    nft 'table inet over_tcp { chain input { type filter hook input priority 0; udp length >= 1208 drop; }; }'
fi
if [ "$case" = snapshot ]; then
    export RAFT_SERVER_COMPACTION_KEPT_BYTES=0 RAFT_SERVER_COMPACTION_FOLLOWER_BYTES=0
fi
"$server" init --nodes 127.0.0.11,127.0.0.12,127.0.0.13 --out cluster --http 8080 >/dev/null 2>&1
for node in 1 2 3; do start "$node" --bootstrap; done
lead 1
put first
lead 1

# `copies` is how many values pass the narrow link.
node=1 copies=2 expected=0
if [ "$case" != entry ]; then
    # Node 2 falls behind. Then the leader fails, so that node 3 is elected and needs node 2.
    node=3 expected=1
    stop 2
    put second
    put third
    if [ "$case" = snapshot ]; then
        copies=3
        # It reports a failure, because node 2 is down.
        "$server" compact-log --timeout 5 >/dev/null 2>&1 || true
    fi
fi
# A window outlasts its fast transfer by 150 ms. The manual states that limit, and this measures what holds after it.
sleep 0.5
narrow_links
term=$(metric "$node" raft_term) began=$(date +%s%3N) outcome=succeeded
if [ "$case" = entry ]; then
    put large || outcome=failed
else
    stop 1
    start 2
    "$server" put small 1 --endpoints 127.0.0.13:7001 >/dev/null || outcome=failed
fi
millis=$(($(date +%s%3N) - began)) elections=$(($(metric "$node" raft_term) - term - expected))
echo "$case over $protocol, $mbit Mbit/s, queue of $queue_kb KB: the write $outcome after $millis ms," \
    "$((copies * value_bytes * 8 / 10 / mbit / millis)) % of the link, $elections needless elections"
[ "$outcome" = succeeded ] && [ "$elections" -eq 0 ]
