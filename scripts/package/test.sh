#!/usr/bin/env bash
# test.sh PACKAGES
# Installs, starts, upgrades and removes what `make package` wrote to PACKAGES, on a clean machine with systemd.
# With RELEASED_PROGRAM, the path of the last release's raft-server, it also continues with data that this program writes.
set -euo pipefail

[ $# = 1 ] || { sed -n '2,4s/^# //p' "$0" >&2 && exit 2; }
packages="$(realpath "$1")"
released="${RELEASED_PROGRAM:+$(realpath "$RELEASED_PROGRAM")}"
cd "$(dirname "$0")/../.."
machines=(scripts/package/machines.sh "$packages/test")

run() {
    "${machines[@]}" run 1 sudo bash ./test_steps.sh "$@" </dev/null
}

"${machines[@]}" down
trap '[ -n "${KEEP:-}" ] || "${machines[@]}" down' EXIT
"${machines[@]}" up 1 "$packages"/raft-server_*.deb "$packages"/raft-server-*.tar.gz scripts/package/test_steps.sh \
    raft-server/tests/recorded/0.1.0/leader
[ -z "$released" ] || cp "$released" "$packages/test/1/opt/released"

run installation_starts_nothing start_without_configuration_is_not_repeated \
    files_of_another_machine_are_refused first_start_makes_a_cluster service_is_confined \
    files_of_another_cluster_are_refused killed_node_is_restarted upgrade_restarts_nothing
"${machines[@]}" reboot 1
run node_starts_at_boot removal_keeps_data_and_keys purge_keeps_data_and_keys lost_disk_makes_no_new_cluster \
    recorded_data_of_the_first_release_is_served ${released:+data_of_the_released_program_is_served} \
    tarball_runs_without_the_package static_program_needs_no_library
echo "all steps passed"
