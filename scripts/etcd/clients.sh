#!/usr/bin/env bash
# Runs the test suites of two client libraries for Python against three nodes of raft-server. They are downloaded
# into temporary virtual environments. clients/expectations.py lists the tests that must fail.
#
#   CLIENTS  `etcd3`, `aetcd`, or both, which is the default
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

require etcdctl etcd-client python3 python3-venv pgrep procps ip iproute2 unshare util-linux
create_scratch
status=0
for client in ${CLIENTS:-etcd3 aetcd}; do
    echo "${requirements[$client]%% *}"
    download "$scratch/$client" "${requirements[$client]}"
    isolated run_tests "$here" "$program" "$scratch/$client" "$client" || status=1
done
exit "$status"
