#!/usr/bin/env bash
# Runs one case of acceptance.rs in a copy of the repository, with stand-ins for the trials, make and the compilers.
#
# usage: acceptance.sh EMPTY_DIRECTORY CASE
set -euo pipefail

work="$(realpath "$1")"
cd "$(dirname "$0")/../../.."
mkdir "$work/copy" "$work/bin"
# A few files of each package are enough, and keep the cases quick.
find raft-* bench -name target -prune -o \( -name Cargo.toml -o -name lib.rs -o -name main.rs \) -print |
    tar --create --files-from - Cargo.* docs/operating/runbooks.md scripts/*.{sh,py,txt} scripts/etcd/*.{py,txt} |
    tar --extract --directory "$work/copy"
cd "$work/copy"
git init --quiet
export PATH="$work/bin:$PATH" WORK="$work" TRIALS=patroni

stand_in() {
    printf '#!/usr/bin/env bash\n%s\n' "$(cat)" >"$1"
    chmod +x "$1"
}

for program in rustc cargo c++; do
    stand_in "$work/bin/$program" <<<'echo 1'
done
stand_in "$work/bin/make" <<'END'
echo build >>"$WORK/ran"
exit "${BUILD_CODE:-0}"
END
stand_in scripts/acceptance_trial.sh <<'END'
echo "$2" >>"$WORK/ran"
eval "${ACTION:-}"
END

fail() {
    echo "$1" >&2
    [ ! -e "$work/output" ] || cat "$work/output" >&2
    exit 1
}

# Takes the exit code of a run, and what it must build and start.
expect_run() {
    local code=0 ran
    : >"$work/ran"
    bash -c 'export RUNNER=$$; exec scripts/acceptance.sh "$WORK/target"' </dev/null >"$work/output" 2>&1 || code=$?
    ran="$(xargs <"$work/ran")"
    [ "$code: $ran" = "$1: $2" ] || fail "line ${BASH_LINENO[0]}: expected \`$1: $2\`, found \`$code: $ran\`"
}

expect_output() {
    grep -Eq "$1" "$work/output" || fail "the output lacks \`$1\`"
}

digests() {
    scripts/acceptance_digest.py patroni etcd-suites runbooks chaos swarm | cut -d ' ' -f 1,2
}

# Takes the trials whose digests a command must change, and the command.
expect_changed() {
    local changed before="${latest:-$(digests)}"
    "${@:2}"
    latest="$(digests)"
    changed="$({ grep -vxF "$before" <<<"$latest" || true; } | cut -d ' ' -f 1 | xargs)"
    [ "$changed" = "$1" ] || fail "${*:2}: expected \`$1\`, found \`$changed\`"
}

edit() {
    local file
    for file; do
        echo >>"$file"
    done
}

passes() {
    expect_run 0 "build patroni"
    sed -i 's/^[0-9]*/4000/' "$work"/target/acceptance/passed/patroni/*[0-9a-f]
    expect_run 0 ""
    expect_output '^patroni +passed \(remembered from [0-9-]{10} [0-9:]{5}\) +66:40 +/.*\.log$'
    TRIALS="patroni swarm" expect_run 0 "build swarm"
    edit scripts/etcd/patroni.py
    BUILD_CODE=2 expect_run 2 build
    TRIALS="patroni swarm" expect_run 0 "build patroni"
}

failures() {
    ACTION='exit 1' expect_run 1 "build patroni"
    ACTION='exit 77' expect_run 0 "build patroni"
    # shellcheck disable=SC2016 # The stand-in expands it.
    ACTION='kill -TERM "$RUNNER"' expect_run 1 "build patroni"
    ACTION='echo >>Cargo.lock; truncate --size -1 Cargo.lock' expect_run 0 "build patroni"
    expect_output 'is not remembered'
    expect_run 0 "build patroni"
}

rerun() {
    expect_run 0 "build patroni"
    RERUN=yes expect_run 2 ""
    RERUN=1 ACTION='exit 1' expect_run 1 "build patroni"
    expect_run 0 "build patroni"
}

no_digest() {
    stand_in "$work/bin/rustc" <<<'exit 1'
    expect_run 0 "build patroni"
    expect_run 0 "build patroni"
}

no_time() {
    expect_run 0 "build patroni"
    # The runner is part of the digest, so its limit is changed in a copy under another name.
    sed 's/^total_seconds_max=.*/total_seconds_max=0/' scripts/acceptance.sh >scripts/no_time.sh
    ! TRIALS="patroni swarm" bash scripts/no_time.sh "$work/target" </dev/null >"$work/output" 2>&1 || fail "it passed"
    expect_output '^patroni +passed \(remembered'
    expect_output '^swarm +FAILED: not started'
    expect_output 'The same command continues'
}

sources() {
    local server="patroni etcd-suites runbooks chaos"
    expect_changed "" edit docs/README.md raft-core/README.md raft-server/tests/main.rs raft-testkit/tests/main.rs
    expect_changed "" git add raft-server/store/src/lib.rs
    expect_changed "$server" rm raft-server/store/src/lib.rs
    expect_changed "$server" edit raft-server/cli/src/new.rs
    expect_changed "chaos swarm" edit raft-testkit/src/lib.rs
    expect_changed "$server swarm" edit raft-transport-quic/inline-tasks/src/lib.rs
    expect_changed "$server swarm" edit Cargo.lock
    expect_changed runbooks edit docs/operating/runbooks.md
    expect_changed etcd-suites edit scripts/etcd/suites.txt
    expect_changed "patroni etcd-suites runbooks" edit scripts/etcd/trial.py
}

settings() {
    local server="patroni etcd-suites runbooks chaos"
    expect_changed etcd-suites export TESTS=Alarm
    expect_changed swarm export SEEDS=1
    edit "$work/server"
    expect_changed "$server" export SERVER="$work/server"
    expect_changed "$server" edit "$work/server"
    expect_changed "$server swarm" stand_in "$work/bin/rustc" <<<'echo 2'
    expect_changed "$server swarm" export MAKEFLAGS=i
}

every_trial() {
    sed -n '/^all_trials=(/,/^)/{/[()]/!p}' scripts/acceptance.sh | xargs scripts/acceptance_digest.py
}

"$2"
