#!/usr/bin/env bash
# Runs tests in Go against three processes of a program that takes etcd's flags: raft-server, or etcd as a control.
#
#   PARTS  `recipes` (go/recipes), `storage` (the tests of Kubernetes' storage layer), or both, which is the default;
#          or `robustness` (go/robustness), whose partitions do not cut a member of etcd off
#   TESTS  a pattern for the names of the tests to run
# shellcheck disable=SC2317  # Functions are called by name.
set -euo pipefail

if [ "$#" != 2 ]; then
    echo "usage: $0 TARGET_DIR PATH_OF_RAFT_SERVER" >&2
    exit 2
fi
target_dir="$(realpath -m "$1")"
program="$(realpath -e "$2")"
cd "$(dirname "$0")/../.."
source scripts/go.sh
source scripts/etcd/servers.sh

kubernetes_module=k8s.io/apiserver@v0.37.2

build_recipes() {
    go -C scripts/etcd/go test -c -o "$1" ./recipes
}

build_robustness() {
    PATH="$PATH:/usr/sbin"
    require nft nftables
    go -C scripts/etcd/go test -c -o "$1" ./robustness
}

# Kubernetes starts an embedded etcd for each test. In a copy of its module, go/cluster takes that place.
build_storage() {
    local copy="$target_dir/tools/$kubernetes_module" original server=pkg/storage/etcd3/testserver
    original="$(go -C "$scratch" mod download -json "$kubernetes_module" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')"
    rm -rf "$copy"
    mkdir -p "$copy"
    cp -r --no-preserve=mode "$original/." "$copy"
    cp -r scripts/etcd/go/cluster "$copy/$server"
    sed -i -e "/^import (/a \"k8s.io/apiserver/$server/cluster\"" \
        -e '/embed.StartEtcd/,/^\t}()$/c members := cluster.Start(t, flags(cfg)...)' \
        -e 's/e.Server.Cluster().ClientURLs()/members.URLs()/' "$copy/$server/test_server.go"
    cat >>"$copy/$server/test_server.go" <<'END'

func flags(cfg *embed.Config) []string {
	if cfg.WatchProgressNotifyInterval == 0 {
		return nil
	}
	return []string{"--watch-progress-notify-interval=" + cfg.WatchProgressNotifyInterval.String()}
}
END
    if grep -q StartEtcd "$copy/$server/test_server.go"; then
        echo "$kubernetes_module still starts etcd: correct the edit in $0" >&2
        exit 1
    fi
    go -C "$copy" test -c -o "$1" ./pkg/storage/etcd3
}

run_tests() {
    local directory="$1" tests="$2" status=0
    clear_settings
    cd "$directory"
    ETCD_PROGRAM="$directory/etcd" TMPDIR="$directory" "$tests" -test.v -test.timeout 20m -test.run "${TESTS:-.}" \
        >results 2>&1 || status=$?
    [ "$status" = 0 ] || grep -a -v -E '^ *(=== |--- PASS)' results | tail -n 200
    grep -a -E '^--- (FAIL|SKIP)' results || true
    echo "${tests##*/}: $(grep -a -c '^--- PASS' results) of $(grep -a -c '^--- ' results) tests passed"
    return "$status"
}

require ip iproute2 unshare util-linux
if ! find_go "$target_dir"; then
    echo "Go $go_version is missing. Put it on PATH, or micromamba, which then installs it" >&2
    exit 1
fi
create_scratch
ln -s "$program" "$scratch/etcd"
status=0
for part in ${PARTS:-recipes storage}; do
    "build_$part" "$target_dir/tools/$part"
    isolated run_tests "$scratch" "$target_dir/tools/$part" || status=1
done
exit "$status"
