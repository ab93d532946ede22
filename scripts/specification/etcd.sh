#!/usr/bin/env bash
# Lets TLC decide whether traces are behaviours of the specification of Raft that etcd publishes. `make etcd-specification`
# calls this script with the directory of the traces.
#
# TLA_TOOLS   the jar files tla2tools.jar and CommunityModules-deps.jar, separated by a colon
# RAFT_TLA    the directory `tla` of the repository etcd-io/raft
# EVENTS      how many events of each trace are checked [default: 600]
set -euo pipefail

if [ -z "${TLA_TOOLS:-}" ] || [ ! -f "${RAFT_TLA:-}/Traceetcdraft.tla" ] || ! command -v java >/dev/null 2>&1; then
    sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "$0" >&2
    echo "Java is needed, too." >&2
    exit 1
fi

states="$(mktemp -d)"
trap 'rm -rf "$states"' EXIT
accepted=0
refused=0
for trace in "$1"/*.ndjson; do
    head -n "${EVENTS:-600}" "$trace" >"$states/events"
    if JSON="$states/events" java -XX:+UseParallelGC -cp "$TLA_TOOLS" tlc2.TLC -lncheck final \
        -config "$RAFT_TLA/Traceetcdraft.cfg" -metadir "$states/tlc" "$RAFT_TLA/Traceetcdraft.tla" >"$states/output" 2>&1; then
        accepted=$((accepted + 1))
    else
        refused=$((refused + 1))
        event="$(sed -n 's|^/\\ l = ||p' "$states/output" | tail -n 1)"
        echo "refused at event ${event:-?}: $trace"
    fi
done
echo "$accepted traces accepted, $refused refused"
[ "$refused" = 0 ] && [ "$accepted" -gt 0 ]
