#!/usr/bin/env bash
# Runs the trials that are too long for CI, one after another, and ends with a table. Together they have 120 minutes,
# except etcd's own suites, which have only their own limit. The log of each is in the directory `acceptance` of the
# target directory. acceptance_trial.sh installs what a trial needs.
#
# A trial that has passed is remembered under its digest from acceptance_digest.py, and does not run again with that
# digest. The programs are built only if a trial has to run.
#
# usage: acceptance.sh TARGET_DIR
#
#   TRIALS         the trials to run, by the names of their make targets; all by default
#   RERUN          if 1, the results of these trials are forgotten first
#   SERVER         the program of the trials; by default it is built
#   RELEASED_PROGRAM  the program of the last release, from which chaos and the runbooks upgrade; by default it is built
#   CI             if `true`, a skipped trial fails the run
set -euo pipefail

if [ "$#" != 1 ]; then
    echo "usage: $0 TARGET_DIR" >&2
    exit 2
fi
target_dir="$(realpath -m "$1")"
logs="$target_dir/acceptance"
passes="$logs/passed"
cd "$(dirname "$0")/.."
source scripts/debian.sh

all_trials=(
    kubernetes on-kubernetes patroni etcd-compare etcd-migration etcd-deployments etcd-live-move etcd-clients etcd-go
    etcd-robustness chaos witnesses guard narrow-link swarm incidents runbooks mutants-listed specification alerts
    etcd-suites
)
# Each limit leaves time for the installations and builds of a first run on two cores. Those of swarm, specification and
# mutants-listed, which only compute, also leave time for a slow or busy machine.
declare -A minutes_max=(
    [kubernetes]=6 [patroni]=9 [etcd-compare]=10 [etcd-migration]=15 [etcd-deployments]=9 [etcd-live-move]=6
    [etcd-clients]=12 [etcd-go]=15 [chaos]=18 [swarm]=60 [incidents]=5 [runbooks]=14 [mutants-listed]=90 [alerts]=15
    [etcd-robustness]=12 [etcd-suites]=45 [witnesses]=8 [narrow-link]=5 [specification]=60 [on-kubernetes]=9
    [guard]=45
)
# The time of this trial does not count towards the total.
trial_apart=etcd-suites
# After SIGTERM a trial has this long to end its processes and to remove its files.
stop_seconds_max=15
total_seconds_max=$((120 * 60 - 2 * stop_seconds_max))
# Exit codes of acceptance_trial.sh and of timeout.
code_skipped=77
code_time_limit=124

rows=()
status=0
group=
interrupted=
out_of_time=
declare -A digests=() stamps=()

main() {
    local trial trials missing=()
    read -r -d '' -a trials <<<"${TRIALS:-}" || true
    [ "${#trials[@]}" != 0 ] || trials=("${all_trials[@]}")
    for trial in "${trials[@]}"; do
        if [ -z "${minutes_max[$trial]:-}" ]; then
            echo "TRIALS has \`$trial\`, which is none of: ${all_trials[*]}" >&2
            exit 2
        fi
    done
    if [[ ! ${RERUN:-} =~ ^[01]?$ ]]; then
        echo "RERUN is \`$RERUN\`, and must be 0 or 1" >&2
        exit 2
    fi

    read_digests "${trials[@]}"
    for trial in "${trials[@]}"; do
        [ "${RERUN:-}" != 1 ] || rm -rf "${passes:?}/$trial"
        is_remembered "$trial" || missing+=("$trial")
    done
    if [ "${#missing[@]}" != 0 ]; then
        prepare "${missing[@]}"
        read_digests "${trials[@]}"
    fi

    # The build does not count towards the total.
    SECONDS=0
    mkdir -p "$logs"
    trap 'interrupted=1' INT TERM HUP
    trap end_group EXIT
    for trial in "${trials[@]}"; do
        rm -f "$logs/$trial.log"
        if is_remembered "$trial"; then
            recall "$trial"
        elif [ -n "$interrupted" ]; then
            record "$trial" "FAILED: not started, the run was interrupted" 0 -
        elif [ "$trial" != "$trial_apart" ] && [ "$SECONDS" -ge "$total_seconds_max" ]; then
            record "$trial" "FAILED: not started, the run has no time left" 0 -
            out_of_time=1
        else
            run "$trial"
            # The sources of the other trials may have changed meanwhile.
            read_digests "${trials[@]}"
        fi
    done
    print_table
    if [ -n "$out_of_time" ]; then
        printf '\nThe run is out of time. The same command%s continues with the trials that have not passed.\n' \
            "$([ "${RERUN:-}" != 1 ] || echo ' without RERUN')"
    fi
    return "$status"
}

# Takes the trials that have to run.
prepare() {
    local trial
    make --no-print-directory server debug-build ${SERVER:+"SERVER=$SERVER"}
    # The trials run in the background, where they cannot ask before they install a package.
    if is_on_terminal; then
        for trial; do
            INSTALL_ONLY=1 scripts/acceptance_trial.sh "$target_dir" "$trial" || true
        done
        export INSTALL_PACKAGES=no
    fi
}

run() {
    local trial="$1" log="$logs/$1.log" started="$SECONDS" code=0 result
    local seconds_max=$((minutes_max[$trial] * 60)) limit="its time limit"
    if [ "$trial" != "$trial_apart" ] && [ "$seconds_max" -gt $((total_seconds_max - started)) ]; then
        seconds_max=$((total_seconds_max - started))
        limit="the time limit of the run"
    fi

    echo "$trial runs for at most $(duration "$seconds_max"), with the log $log"
    # timeout leads a new process group, which therefore has its id.
    timeout --kill-after "$stop_seconds_max" "$seconds_max" scripts/acceptance_trial.sh "$target_dir" "$trial" \
        </dev/null >"$log" 2>&1 &
    group=$!
    [ -n "$interrupted" ] || wait "$group" || code=$?
    end_group
    [ "$trial" != "$trial_apart" ] || total_seconds_max=$((total_seconds_max + SECONDS - started))

    if [ -n "$interrupted" ]; then
        result="FAILED: interrupted"
    elif [ "$code" = 0 ]; then
        result=passed
    elif [ "$code" = "$code_skipped" ]; then
        result="$(tail -n 1 "$log")"
        [ "${CI:-}" != true ] || result="FAILED: $result"
    elif [ "$code" = "$code_time_limit" ] || [ $((SECONDS - started)) -gt "$seconds_max" ]; then
        result="FAILED: ended at $limit"
        [ "$seconds_max" = $((minutes_max[$trial] * 60)) ] || out_of_time=1
    else
        result=FAILED
    fi
    [[ $result != FAILED* ]] || tail -n 20 "$log" | sed 's/^/    /'
    echo "$trial $result"
    record "$trial" "$result" $((SECONDS - started)) "$log"
    [ "$result" != passed ] || remember "$trial" $((SECONDS - started)) "$log"
}

# Takes trials. One whose digest cannot be computed has none: it runs, and is not remembered.
read_digests() {
    local trial digest stamp
    for trial; do
        digests[$trial]='' stamps[$trial]=''
    done
    while read -r trial digest stamp; do
        digests[$trial]="$digest" stamps[$trial]="$stamp"
    done < <(scripts/acceptance_digest.py "$@")
}

is_remembered() {
    [ -n "${digests[$1]}" ] && [ -s "$passes/$1/${digests[$1]}" ]
}

recall() {
    local file="$passes/$1/${digests[$1]}" seconds date
    read -r seconds date <"$file"
    record "$1" "passed (remembered from $date)" "$seconds" "$file.log"
}

# Takes a trial that has just passed, its seconds and its log.
remember() {
    local before="${digests[$1]} ${stamps[$1]}" file="$passes/$1/${digests[$1]}"
    read_digests "$1"
    if [ -z "${digests[$1]}" ] || [ "${digests[$1]} ${stamps[$1]}" != "$before" ]; then
        echo "$1 is not remembered: its sources have changed while it ran, or cannot be read"
        return
    fi
    mkdir -p "$passes/$1"
    cp "$3" "$file.log"
    echo "$2 $(date '+%F %R')" >"$file.new"
    mv "$file.new" "$file"
}

# Ends what is left of a trial, so that it does not disturb the next one.
end_group() {
    local deadline=$((SECONDS + stop_seconds_max))
    [ -n "$group" ] || return 0
    kill -TERM -- "-$group" 2>/dev/null || true
    while kill -0 -- "-$group" 2>/dev/null && [ "$SECONDS" -lt "$deadline" ]; do
        sleep 0.2 || true
    done
    kill -KILL -- "-$group" 2>/dev/null || true
    group=
}

# Takes a trial, its result, its seconds and its log.
record() {
    [[ $2 != FAILED* ]] || status=1
    rows+=("$1" "$2" "$(duration "$3")" "$4")
}

print_table() {
    local index width=6
    for ((index = 1; index < ${#rows[@]}; index += 4)); do
        [ "${#rows[index]}" -le "$width" ] || width="${#rows[index]}"
    done
    echo
    printf "%-16s  %-${width}s  %5s  %s\n" trial result time log "${rows[@]}"
    printf "%-16s  %-${width}s  %5s\n" total "" "$(duration "$SECONDS")"
}

duration() {
    printf '%d:%02d' $(($1 / 60)) $(($1 % 60))
}

main
