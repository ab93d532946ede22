#!/usr/bin/env bash
# Runs the packages `common` and `e2e` of etcd's own tests against a program that takes etcd's flags: raft-server, or
# etcd as a control. suites.txt lists the tests that are left out or may fail. The output of each test is in the
# directory `acceptance/etcd-suites` of the target directory.
#
#   TESTS  a pattern for the tests to run, which are named like e2e/TestCtlV3Lock
#   JOBS   how many tests run at a time; 6 by default
# shellcheck disable=SC2317  # Functions are called by name.
set -euo pipefail

if [ "$#" != 2 ] || [[ ! ${JOBS:-6} =~ ^[1-9][0-9]*$ ]]; then
    echo "usage: [TESTS=PATTERN] [JOBS=NUMBER] $0 TARGET_DIR PATH_OF_RAFT_SERVER" >&2
    exit 2
fi
target_dir="$(realpath -m "$1")"
program="$(realpath -e "$2")"
cd "$(dirname "$0")/../.."
source scripts/go.sh
source scripts/etcd/servers.sh
source scripts/etcd/suites_list.sh

module=go.etcd.io/etcd/tests/v3
packages=(common e2e)
list=scripts/etcd/suites.txt
passes_min=230
# More failures than this are not caused by a busy machine.
repetitions_max=20
# The namespaces get exported variables only.
export scratch built="$target_dir/tools/etcd-suites" logs="$target_dir/acceptance/etcd-suites" test_minutes_max=10

main() {
    local package all tests again
    require ip iproute2 unshare util-linux curl curl
    if ! find_new_etcd "$target_dir"; then
        echo "cannot build etcdctl and etcdutl. Put Go $go_version on PATH, or micromamba, which then installs it" >&2
        exit 1
    fi
    for package in "${packages[@]}"; do
        go -C scripts/etcd/go test -c -vet=off -tags e2e -o "$built/$package" "$module/$package"
    done
    create_scratch
    prepare_files
    clear_settings

    all="$(for package in "${packages[@]}"; do "$built/$package" -test.list '^Test' | sed "s|^|$package/|"; done)"
    check_list "$list" "$all"
    mapfile -t tests < <(applicable "$list" "$all" | grep -E -- "${TESTS:-.}")
    if [ "${#tests[@]}" = 0 ]; then
        echo "TESTS is \`${TESTS:-}\`, which matches no test that applies: see $list" >&2
        exit 2
    fi
    isolated run_tests "${JOBS:-6}" "${tests[@]}"

    # Many tests have time limits of a few seconds, which tests beside them can use up.
    mapfile -t again < <(unexpected_failures "$list" "$logs" "${tests[@]}")
    if [ "${#again[@]}" != 0 ] && [ "${#again[@]}" -le "$repetitions_max" ]; then
        echo "once more, one at a time:"
        isolated run_tests 1 "${again[@]}"
    fi
    [ -z "${TESTS:-}" ] || passes_min=0
    judge "$list" "$logs" "$passes_min" "${tests[@]}"
}

# The tests find their files as in a checkout of etcd, relative to a working directory in `tests`.
prepare_files() {
    rm -rf "$logs"
    mkdir -p "$scratch/bin" "$scratch/tests" "${packages[@]/#/$logs/}"
    ln -s "$program" "$scratch/bin/etcd"
    ln -s "$(command -v etcdctl)" "$(command -v etcdutl)" "$scratch/bin"
    cp -r --no-preserve=mode "$(go -C scripts/etcd/go list -m -f '{{.Dir}}' "$module")/fixtures" "$scratch/tests"
    # TestEtcdExampleConfig starts from a file of this name, which is not part of the module.
    cat >"$scratch/etcd.conf.yml.sample" <<'END'
name: example
data-dir:
listen-client-urls: http://localhost:2379
advertise-client-urls: http://localhost:2379
listen-peer-urls: http://localhost:2380
initial-advertise-peer-urls: http://localhost:2380
initial-cluster-state: new
client-transport-security:
  cert-file:
  auto-tls: false
log-outputs: [stderr]
END
}

# Takes the number of tests that run at a time, and the tests.
run_tests() {
    local jobs_max="$1" test
    for test in "${@:2}"; do
        while [ "$(jobs -rp | wc -l)" -ge "$jobs_max" ]; do
            wait -n || true
        done
        run_test "$test" &
    done
    wait
}

# All tests use the same ports, so each has a namespace.
run_test() {
    local test="$1" directory started="$SECONDS" result=passed
    directory="$(mktemp -d "$scratch/tests/XXXX")"
    [ ! -e "$logs/$test.log" ] || mv "$logs/$test.log" "$logs/$test.first.log"
    # The exit code does not decide: the search for leaked goroutines after a test complains with etcd, too.
    isolated start_test "$test" "$directory" </dev/null >"$logs/$test.log" 2>&1 || true
    rm -rf "$directory"
    has_passed "$logs" "$test" || result=failed
    printf '%-7s%4d s  %s\n' "$result" $((SECONDS - started)) "$test"
}

# At its own time limit the test program prints where it waits. `timeout` is for one that cannot.
start_test() {
    cd "$2"
    TMPDIR="$2" timeout --foreground --signal KILL $((test_minutes_max + 1))m "$built/${1%/*}" -bin-dir "$scratch/bin" \
        -test.v -test.timeout "${test_minutes_max}m" -test.run "^${1#*/}\$"
}

main
