#!/usr/bin/env bash
# ten_minutes.sh PACKAGES
# Sets up a cluster on machines 1 to 3, from machine 4, with the commands that docs/operating/setup.md has under
# "Setting up a cluster". Prints each with its time. PACKAGES is the directory that `make package` wrote.
# KEEP=1 leaves the machines running; KEEP=clean leaves them with the package file and nothing installed.
set -euo pipefail

[ $# = 1 ] || { sed -n '2,5s/^# //p' "$0" >&2 && exit 2; }
packages="$(realpath "$1")"
cd "$(dirname "$0")/../.."
machines=("$PWD/scripts/package/machines.sh" "$packages/ten-minutes")

finish() {
    if [ -z "${KEEP:-}" ]; then
        "${machines[@]}" down
    else
        echo "The machines keep running. A shell on the operator's machine: ${machines[*]} run 4"
        echo "To end them: ${machines[*]} down"
    fi
}

# The code blocks of the section, with a line that holds a form feed after each.
blocks_of_the_manual() {
    awk '/^## Setting up a cluster/ { on = 1; next } /^##/ { on = 0 }
        on && /^```/ { if (code) print "\f"; code = !code && $0 == "```sh"; next } on && code' docs/operating/setup.md
}

# Runs on machine 4, in one shell, as a person would.
operate() {
    set -euo pipefail
    step() {
        printf '\n[%d:%02d] $ %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$1"
        eval "$1" 2>&1
    }
    # The first election takes less time than a person needs to type, and more than this script.
    await_nodes() {
        for n in 1 2 3; do
            ssh "10.0.0.$n" curl --silent --fail --retry 30 --retry-delay 1 --output /dev/null 127.0.0.1:8080/readyz
        done
    }
    local text='' line
    trap 'jobs -p | xargs --no-run-if-empty kill' EXIT
    SECONDS=0
    step 'sudo apt install ./raft-server_*.deb'
    # shellcheck disable=SC2016 # It is shown as it is typed.
    step 'for n in 1 2 3; do scp raft-server_*.deb 10.0.0.$n: && ssh 10.0.0.$n sudo apt install ./raft-server_*.deb; done'
    while IFS= read -r -u 3 line; do
        if [ "$line" != $'\f' ]; then text+="${text:+$'\n'}$line"; fi
        # A loop is one step.
        if [ -z "$text" ] || ! bash -n <<<"$text" 2>/dev/null; then continue; fi
        # A person leaves a tunnel open in another terminal.
        if [[ $text == "ssh -N"* ]]; then text+=' &'; fi
        step "$text"
        if [[ $text == *install.sh* ]]; then await_nodes; fi
        text=''
    done 3<<<"$1"
    step 'curl --silent --fail --retry 10 --retry-connrefused http://localhost:8080/readyz'
    step 'ssh 10.0.0.2 systemctl status raft-server --lines 0'
    [ "$(raft-server get greeting --output raw)" = hello ]
    await_nodes
    printf '\nThree nodes are ready after %d s.\n' "$SECONDS"
    [ "$SECONDS" -lt 600 ]
}

[ ! -e "${machines[1]}" ] || { echo "machines of an earlier run exist: ${machines[*]} down" >&2 && exit 1; }
trap finish EXIT
"${machines[@]}" up 4
cp "$packages"/raft-server_*.deb "${machines[1]}/4/home/operator"
[ "${KEEP:-}" != clean ] || exit 0
"${machines[@]}" run 4 "$(declare -f operate); operate $(printf %q "$(blocks_of_the_manual)")" </dev/null
