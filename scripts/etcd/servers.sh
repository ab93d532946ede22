# shellcheck shell=bash
# Starts servers for compare.sh and clients.sh, which source this file.

# Sets `scratch` to a directory that is removed at the exit. It is in memory if possible: no test here needs a disk.
create_scratch() {
    scratch="$(mktemp -d -p /dev/shm 2>/dev/null || mktemp -d)"
    # A signal to the process group arrives a second time through make, and would end the removal.
    trap 'trap "" INT TERM
          [ -z "${namespace:-}" ] || { kill -KILL "$namespace"; wait "$namespace"; } 2>/dev/null || true
          rm -rf "$scratch"' EXIT
}

# Takes pairs of a program and its package in Debian.
require() {
    while [ "$#" -gt 0 ]; do
        if ! command -v "$1" >/dev/null 2>&1; then
            echo "$1 is missing. On Debian and Ubuntu: sudo apt-get install -y $2" >&2
            exit 1
        fi
        shift 2
    done
}

# Runs a function of the calling script in namespaces of its own. It reaches no other server, sees no other process,
# and all that it has started ends with it.
isolated() {
    local status=0 user=()
    [ "$(id -u)" = 0 ] || user=(--user --map-root-user)
    unshare "${user[@]}" --net --pid --mount-proc --kill-child \
        bash -euo pipefail -c "$(declare -f)"'; ip link set lo up; "$@"' "$0" "$@" &
    namespace=$!
    wait "$namespace" || status=$?
    namespace=
    return "$status"
}

# Removes the variables that would configure the servers or redirect their clients.
clear_settings() {
    unset "${!ETCD_@}" "${!ETCDCTL_@}" "${!RAFT_@}" {http,https,all,grpc}_proxy {HTTP,HTTPS,ALL}_PROXY
}

# Starts nodes, three by default, in a new directory and sets `endpoints`. The first one has etcd's default port, 2379.
start_cluster() {
    local program="$1" directory="$2" nodes="${3:-3}"
    mkdir -p "$directory"
    # With etcd's election timeout both have the same shortest TTL, and a busy machine causes no election.
    RAFT_SERVER_ELECTION_TIMEOUT=1s "$program" dev --dir "$directory" --nodes "$nodes" --base-port 2378 \
        >"$directory/dev.log" 2>&1 &
    await $! "$directory/dev.log" grep -qs 'export ETCDCTL_ENDPOINTS=' "$directory/dev.log"
    endpoints="$(sed -n 's/.*export ETCDCTL_ENDPOINTS=//p' "$directory/dev.log")"
}

# Starts one member of etcd in a new directory and sets `etcd_endpoint`.
start_etcd() {
    local directory="$1"
    etcd_endpoint=http://127.0.0.1:12379
    mkdir -p "$directory"
    etcd --data-dir "$directory/data" --listen-peer-urls http://127.0.0.1:12380 \
        --listen-client-urls "$etcd_endpoint" --advertise-client-urls "$etcd_endpoint" >"$directory/etcd.log" 2>&1 &
    await $! "$directory/etcd.log" curl -sf -m 5 -o /dev/null "$etcd_endpoint/health"
}

# Repeats a command until it succeeds. Fails with the log if the process ends first, or after two minutes.
await() {
    local process="$1" log="$2" deadline=$((SECONDS + 120))
    shift 2
    until "$@"; do
        if ! kill -0 "$process" 2>/dev/null || [ "$SECONDS" -gt "$deadline" ]; then
            echo "a server did not start:" >&2
            tail -n 20 "$log" >&2
            return 1
        fi
        sleep 0.2
    done
}
