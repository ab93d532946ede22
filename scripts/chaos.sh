#!/usr/bin/env bash
# Runs the key-value server under faults for MINUTES, and then a typed service for half as long. Each run verifies what its
# clients saw, and Porcupine judges that again. Half of the servers begin with RELEASED_PROGRAM, the program of the
# last release. By default that is built from its commit; `none` leaves it out.
#
# usage: chaos.sh TARGET_DIR SERVER MINUTES [RELEASED_PROGRAM]
set -euo pipefail

if [ "$#" -lt 3 ] || [ "$#" -gt 4 ]; then
    echo "usage: $0 TARGET_DIR SERVER MINUTES [RELEASED_PROGRAM]" >&2
    exit 2
fi
target_dir="$(realpath -m "$1")"
server="$(realpath -e "$2")"
minutes="$3"
earlier="${4:-}"
[[ $earlier =~ ^(none)?$ ]] || earlier="$(realpath -e "$earlier")"
cd "$(dirname "$0")/.."
source scripts/go.sh

judge="$target_dir/tools/registers"

# Takes the name of the history, and the flags of the run.
run() {
    local history="$target_dir/chaos-$1.jsonl"
    shift
    "$target_dir/debug/chaos" --history "$history" "$@"
    [ -z "$judge" ] || "$judge" "$history"
    rm "$history"
}

if [ "$earlier" = none ]; then
    earlier=
elif [ -z "$earlier" ]; then
    if ! INSTALL_ONLY=1 scripts/acceptance_trial.sh "$target_dir" chaos; then
        echo "the last release cannot be built: set RELEASED_PROGRAM to its program, or to none" >&2
        exit 1
    fi
    earlier="$target_dir/tools/raft-server-$(tail -n 1 scripts/releases.txt | cut -d ' ' -f 1)"
fi
if find_go "$target_dir"; then
    go -C scripts/etcd/go build -o "$judge" ./registers
else
    echo "Porcupine is skipped: put Go $go_version on PATH, or micromamba, which then installs it" >&2
    judge=
fi
run server --minutes "$minutes" --server "$server" ${earlier:+--earlier "$earlier"}
run service --minutes "$(awk -v minutes="$minutes" 'BEGIN { print minutes / 2 }')" --typed
