#!/usr/bin/env bash
# Runs the test suites of two client libraries for Python and one for Rust against raft-server. They are downloaded
# into a temporary directory. clients/expectations.py and clients/etcd-client.txt list the tests that must fail.
#
#   CLIENTS    some of `etcd3`, `aetcd` and `etcd-client`; all by default
#   BUILD_DIR  keeps the build of etcd-client for the next run
set -euo pipefail

if [ "$#" != 1 ]; then
    echo "usage: $0 PATH_OF_RAFT_SERVER" >&2
    exit 2
fi
program="$(realpath -e "$1")"
here="$(dirname "$(realpath "$0")")"
# shellcheck source=scripts/etcd/servers.sh
source "$here/servers.sh"

# The release of each library, then what it and its tests need. They need different releases of protobuf.
declare -A requirements=(
    [etcd3]="etcd3==0.12.0 protobuf==3.20.3 grpcio six tenacity==6.3.1 mock hypothesis pytest==8.*"
    [aetcd]="aetcd==1.0.0 pytest-asyncio==1.* pytest-mock pytest==8.*"
    [etcd-client]="etcd-client==0.19.0"
)

download() {
    local directory="$1" packages pip=("$1/environment/bin/pip" --quiet --disable-pip-version-check)
    read -r -a packages <<<"$2"
    python3 -m venv "$directory/environment"
    "${pip[@]}" install --no-compile "${packages[@]}"
    # Only the source archive has the tests.
    "${pip[@]}" download --no-deps --no-binary "${packages[0]%%=*}" --dest "$directory" "${packages[0]}"
    mkdir "$directory/source"
    tar -xf "$directory"/*.tar.gz -C "$directory/source" --strip-components 1 --no-same-owner
}

run_tests() {
    local here="$1" program="$2" directory="$3" client="$4"
    clear_settings
    start_cluster "$program" "$directory/data"
    cd "$directory/source"
    export PYTHON_ETCD_HTTP_URL="${endpoints%%,*}" TEST_ETCD_HTTP_URL="${endpoints%%,*}" TEST_ETCD_VERSION=v3.5
    CLIENT="$client" PYTHONPATH="$here/clients" timeout 1800 ../environment/bin/python -B -m pytest -p expectations \
        -o addopts= --quiet --tb=short -rfExs --disable-warnings tests
}

# Builds the tests of a crate, and lists their programs in the file `programs`.
build_crate() (
    local directory="$1" name="${2%%=*}" version="${2##*=}"
    require protoc protobuf-compiler
    mkdir -p "$directory/fetch/src"
    cd "$directory/fetch"
    touch src/lib.rs
    printf '[package]\nname = "fetch"\nedition = "2021"\n[dependencies]\n%s = "=%s"\n' "$name" "$version" >Cargo.toml
    "${CARGO:-cargo}" metadata --quiet --format-version 1 |
        grep -o "\"[^\"]*/$name-$version/Cargo.toml\"" | xargs dirname | xargs -I '{}' cp -a '{}' ../source
    cd ../source
    CARGO_TARGET_DIR="${BUILD_DIR:-$directory/build}" CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0 \
        "${CARGO:-cargo}" test --quiet --no-run --test '*' --message-format json-render-diagnostics |
        sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' >../programs
)

# The tests are written for a single member at localhost:2379, and for an empty store.
run_crate_tests() {
    local here="$1" program="$2" directory="$3" client="$4" selection tests
    clear_settings
    start_cluster "$program" "$directory/data" 1
    etcdctl user add root:rootpwd >/dev/null
    etcdctl user grant-role root root >/dev/null
    cd "$directory"
    # The tests that the crate ignores come last: they enable authentication and add members.
    for selection in "" --ignored; do
        while read -r tests; do
            # The results are compared below.
            timeout 300 "$tests" --test-threads 1 ${selection:+"$selection"} </dev/null || [ "$?" = 101 ]
        done <programs
    done | tee results
    grep -q '^test .* ok$' results
    diff -u --label "expected to fail" --label failed \
        <(sed -n 's/^\([^#][^ ]*\): .*/\1/p' "$here/clients/$client.txt" | sort) \
        <(sed -n 's/^test \([^ ]*\) .* FAILED$/\1/p' results | sort)
}

require etcdctl etcd-client python3 python3-venv pgrep procps ip iproute2 unshare util-linux
create_scratch
status=0
for client in ${CLIENTS:-etcd3 aetcd etcd-client}; do
    echo "${requirements[$client]%% *}"
    steps=(download run_tests)
    [ "$client" != etcd-client ] || steps=(build_crate run_crate_tests)
    "${steps[0]}" "$scratch/$client" "${requirements[$client]}"
    isolated "${steps[1]}" "$here" "$program" "$scratch/$client" "$client" || status=1
done
exit "$status"
