#!/usr/bin/env bash
# Installs what one trial of acceptance.sh needs, and runs its make target. If a tool or a right is missing, the exit
# code is 77 and the last line gives the reason. With INSTALL_ONLY=1 the trial is not run.
#
# usage: acceptance_trial.sh TARGET_DIR TRIAL
#
# Programs on PATH are used as they are. Missing servers go to the directory `tools` of the target directory, except
# PostgreSQL and Patroni. These and small tools are installed as packages of Debian, as scripts/debian.sh says.
set -euo pipefail

if [ "$#" != 2 ]; then
    echo "usage: $0 TARGET_DIR TRIAL" >&2
    exit 2
fi
target_dir="$(realpath -m "$1")"
trial="$2"
cd "$(dirname "$0")/.."
source scripts/builds.sh
source scripts/debian.sh
source scripts/go.sh

tools="$target_dir/tools"
export CARGO_TARGET_DIR="$target_dir" PATH="$tools/debian/usr/bin:$PATH:/usr/sbin"
kubernetes_version=1.34
chaos_minutes=3
read -r released_version released_commit < <(tail -n 1 scripts/releases.txt)

main() {
    local variables=()
    case "$trial" in
        kubernetes)
            need_namespaces
            need openssl openssl
            need_kubernetes
            ;;
        on-kubernetes)
            [ "$(id -u)" = 0 ] || skip "needs root"
            need_namespaces
            need openssl openssl
            need_runtime
            need_kubernetes
            ;;
        patroni)
            need_namespaces
            need_patroni
            ;;
        etcd-compare)
            need_namespaces
            need curl curl
            need_etcd
            ;;
        etcd-migration)
            need_namespaces
            scripts/etcd/releases.sh "$target_dir" || skip "needs Go $go_version and micromamba for etcd 3.4 to 3.7"
            ;;
        etcd-deployments | etcd-live-move)
            need_namespaces
            need openssl openssl nft nftables
            need_etcd
            [ "$trial" != etcd-deployments ] || has etcdutl || skip "needs etcdutl, or Go $go_version to build it"
            need_kubernetes
            ;;
        etcd-go)
            need_namespaces
            need_go
            ;;
        etcd-robustness)
            need_namespaces
            need nft nftables
            need_go
            ;;
        etcd-suites)
            need_namespaces
            need curl curl
            need_go
            ;;
        etcd-clients)
            need_namespaces
            need pgrep procps protoc protobuf-compiler
            need_server etcdctl etcd-client
            need_module python3 ensurepip python3-venv
            ;;
        chaos)
            need cc gcc
            need_go
            need_release
            variables=(MINUTES="$chaos_minutes" RELEASED_PROGRAM="$RELEASED_PROGRAM")
            ;;
        narrow-link)
            need_namespaces
            need curl curl nft nftables tc iproute2
            ;;
        runbooks)
            need_machines
            need jq jq vmstat procps
            need_server etcdctl etcd-client
            need_release
            variables=(RELEASED_PROGRAM="$RELEASED_PROGRAM")
            ;;
        alerts)
            need_machines
            need_server prometheus prometheus promtool promtool
            ;;
        incidents)
            need_machines
            need nft nftables
            ;;
        specification)
            [ -n "${TLA_TOOLS:-}" ] || skip "needs tla2tools.jar of github.com/tlaplus/tlaplus/releases in TLA_TOOLS"
            need java default-jre-headless
            ;;
        guard)
            git cat-file -e "$released_commit" || skip "needs commit $released_commit (git fetch --unshallow)"
            ;;
        swarm | mutants-listed | witnesses) ;;
        *)
            echo "there is no trial \`$trial\`" >&2
            exit 2
            ;;
    esac
    [ "${INSTALL_ONLY:-}" = 1 ] ||
        exec make --no-print-directory "$trial" "${variables[@]}" ${SERVER:+"SERVER=$SERVER"}
}

skip() {
    echo "skipped: $1"
    exit 77
}

has() {
    command -v "$1" >/dev/null
}

# Takes pairs of a program and its package in Debian.
need() {
    while [ "$#" -gt 0 ]; do
        has "$1" || { install_packages "$2" && has "$1"; } || skip "needs $1 (Debian: $2)"
        shift 2
    done
}

# Like `need`, but only unpacks the package: to install it would start a service on this machine.
need_server() {
    while [ "$#" -gt 0 ]; do
        has "$1" || { unpack_package "$2" && has "$1"; } || skip "needs $1 (Debian: $2)"
        shift 2
    done
}

unpack_package() (
    has apt-get && mkdir -p "$tools/debian" && cd "$tools/debian" && rm -f ./*.deb &&
        { apt-get download -q "$1" ||
            { may_change_system apt-get update && as_root apt-get update -q && apt-get download -q "$1"; }; } &&
        dpkg-deb --extract ./*.deb . && rm ./*.deb
)

# Takes an interpreter, a module and its package in Debian.
need_module() {
    "$1" -c "import $2" 2>/dev/null || { install_packages "$3" && "$1" -c "import $2"; } ||
        skip "needs the Python module $2 (Debian: $3)"
}

need_namespaces() {
    local user=()
    need python3 python3 unshare util-linux ip iproute2
    [ "$(id -u)" = 0 ] || user=(--user --map-root-user)
    unshare "${user[@]}" --net --pid --mount-proc --fork true || skip "needs the right to create namespaces"
}

# The machines of scripts/operations mount file systems, and run nodes as another user.
need_machines() {
    [ "$(id -u)" = 0 ] || skip "needs root"
    need_namespaces
    need curl curl openssl openssl strace strace
}

need_go() {
    find_go "$target_dir" || skip "needs Go $go_version, or micromamba"
}

need_etcd() {
    find_new_etcd "$target_dir" || need_server etcd etcd-server etcdctl etcd-client
}

need_kubernetes() {
    local prefix="$tools/kubernetes-$kubernetes_version"
    if [ -n "${KUBERNETES_BIN:-}" ] ||
        { has kube-apiserver && has kube-controller-manager && has kubeadm && has kubelet && has coredns; }; then
        return
    fi
    if [ ! -e "$prefix/installed" ] || [ ! -e "$prefix/bin/coredns" ]; then
        has micromamba || skip "needs Kubernetes $kubernetes_version in KUBERNETES_BIN, or micromamba"
        rm -rf "$prefix"
        micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge \
            "kubernetes-server=$kubernetes_version" "kubernetes-client=$kubernetes_version" \
            "kubernetes-node=$kubernetes_version" coredns ||
            skip "micromamba cannot install Kubernetes $kubernetes_version"
        touch "$prefix/installed"
    fi
    export KUBERNETES_BIN="$prefix/bin"
}

need_runtime() {
    PATH="$tools/debian/usr/sbin:$PATH"
    need_server containerd containerd runc runc
    export CNI_PATH="${CNI_PATH:-$tools/debian/usr/lib/cni}"
    [ -e "$CNI_PATH/bridge" ] || unpack_package containernetworking-plugins ||
        skip "needs the network plugins in CNI_PATH (Debian: containernetworking-plugins)"
}

# If root runs the trial, both run as the user `nobody`, who may be unable to read the target directory.
need_patroni() {
    if ! has patroni; then
        install_packages patroni python3-etcd || skip "needs patroni (Debian: patroni python3-etcd)"
    elif [ "$(command -v patroni)" -ef /usr/bin/patroni ]; then
        need_module /usr/bin/python3 etcd python3-etcd
    fi
    if [ -z "${POSTGRESQL_BIN:-}" ] && ! has postgres; then
        local servers='/usr/lib/postgresql/*/bin/postgres'
        compgen -G "$servers" >/dev/null || install_packages postgresql || skip "needs postgres (Debian: postgresql)"
        POSTGRESQL_BIN="$(dirname "$(compgen -G "$servers" | sort -V | tail -n 1)")"
        export POSTGRESQL_BIN
    fi
}

# Sets RELEASED_PROGRAM to the program of the last release, unless it is set.
need_release() {
    [ -z "${RELEASED_PROGRAM:-}" ] || return 0
    RELEASED_PROGRAM="$tools/raft-server-$released_version"
    [ ! -x "$RELEASED_PROGRAM" ] || return 0
    git cat-file -e "$released_commit" || skip "needs RELEASED_PROGRAM, or commit $released_commit (git fetch --unshallow)"
    build_release
}

# The trials put little load on the program, so the profile that compiles soonest is enough. In a subshell, because
# the workspace would be compiled again with the variables of RocksDB.
build_release() (
    local directory="$tools/release-$released_version"
    rm -rf "$directory/source"
    extract_release "$released_commit" "$directory/source"
    # The program runs on other machines.
    [ ! -e "$target_dir/release/build/rocksdb-objects" ] || link_compiled_rocksdb "$target_dir" release
    cd "$directory/source"
    CARGO_TARGET_DIR="$directory/target" CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0 \
        "${CARGO:-cargo}" build --locked --package raft-server --bin raft-server
    mv "$directory/target/debug/raft-server" "$RELEASED_PROGRAM"
    rm -rf "$directory"
)

main
