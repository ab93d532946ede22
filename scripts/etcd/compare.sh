#!/usr/bin/env bash
# Sends the same requests to the etcd on PATH and to three nodes of raft-server, and fails if the responses differ in a
# way that compare/permitted.py does not permit. With an etcd before 3.7 only the random requests are sent.
#
#   PARTS        `commands` (compare/commands.txt), `random`, or both, which is the default
#   REQUESTS     the number of random requests; 100000 by default
#   SEED         repeats the random requests of an earlier run
#   EXTRA_WRITE  if 1, raft-server alone receives one more write, and each part must fail
set -euo pipefail

if [ "$#" != 1 ]; then
    echo "usage: $0 PATH_OF_RAFT_SERVER" >&2
    exit 2
fi
program="$(realpath -e "$1")"
here="$(dirname "$(realpath "$0")")"
# shellcheck source=scripts/etcd/servers.sh
source "$here/servers.sh"

compare() {
    local here="$1" program="$2" directory="$3" part="$4"
    clear_settings
    start_etcd "$directory/etcd"
    start_cluster "$program" "$directory/raft-server"
    python3 -B -u "$here/compare" "$part" "$etcd_endpoint" "$endpoints" && return
    grep -h -A 2 -w -E 'fatal|panic|panicked|WARN|ERROR' "$directory"/*/*.log | tail -n 20 >&2
    return 1
}

require etcd etcd-server etcdctl etcd-client curl curl python3 python3 ip iproute2 unshare util-linux
create_scratch
etcd --version | sed -n 1p
[[ $(etcd --version) == "etcd Version: 3.7."* ]] || PARTS=random
status=0
# Each part has new servers, so that a difference in one does not spread to the other.
for part in ${PARTS:-commands random}; do
    isolated compare "$here" "$program" "$scratch/$part" "$part" || status=1
done
exit "$status"
