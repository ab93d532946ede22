#!/usr/bin/env bash
# The steps of test.sh. They run as root on its machine, each on what the one before has left.
set -Eeuo pipefail

if [ "$(systemd-detect-virt --container)" != systemd-nspawn ] || [ "$PWD" != /home/operator ]; then
    echo "these steps delete data: only test.sh runs them, on a machine of its own" >&2
    exit 2
fi
export RAFT_CLIENT=$PWD/cluster/admin/client.toml
data=/var/lib/raft-server

equal() {
    [ "$1" = "$2" ] || { echo "found '$1', expected '$2'" && return 1; }
}

# Runs a command that must fail with a text.
refused() {
    local expected="$1" output
    shift
    if output="$("$@" 2>&1)"; then echo "succeeded: $*" && return 1; fi
    grep -F "$expected" <<<"$output" || { echo "$output" && return 1; }
}

eventually() {
    for _ in $(seq 150); do
        if "$@"; then return; fi
        sleep 0.2
    done
    return 1
}

value_of() {
    raft-server get "$1" --output raw
}

property() {
    systemctl show raft-server --value --property "$1"
}

has() {
    # shellcheck disable=SC2053 # A pattern.
    [[ "$(property "$1")" == $2 ]]
}

checksums() {
    find "$data" /etc/raft-server -type f ! -name node.example.toml -exec sha256sum {} + | sort
}

forget_node() {
    systemctl disable --now raft-server
    find "$data" /etc/raft-server -mindepth 1 ! -name node.example.toml -delete
}

# The configuration that the package has as an example, with certificates for this cluster.
configure_from_example() {
    rm -rf example && mkdir example && cd example
    raft-server cert ca --cluster-id "$1"
    raft-server cert node 1
    raft-server cert client admin --out admin
    sed "s/^cluster_id = \"[0-9]*\"/cluster_id = \"$1\"/" /etc/raft-server/node.example.toml >node-1/node.toml
    cp authority/ca.pem ../cluster/node-1/install.sh node-1
    cd ..
    printf 'endpoints = ["127.0.0.1:7001"]\n' >example/client.toml
    printf 'ca = "authority/ca.pem"\ncertificate = "admin/client.pem"\nkey = "admin/client.key"\n' >>example/client.toml
    RAFT_CLIENT=$PWD/example/client.toml
}

installation_starts_nothing() {
    apt-get install -y ./raft-server_*.deb
    equal "$(property ActiveState) $(property UnitFileState)" "inactive disabled"
    equal "$(stat -c '%U %a' "$data")" "raft 700"
    equal "$(systemd-analyze verify raft-server.service 2>&1)" ""
    man raft-server-serve | grep -e --bootstrap
    bash -n /usr/share/bash-completion/completions/raft-server
    [ -s /usr/share/doc/raft-server/docs/operating/setup.md ]
}

start_without_configuration_is_not_repeated() {
    refused "failed" systemctl start raft-server
    equal "$(property ExecMainStatus) $(property SubState)" "78 failed"
}

files_of_another_machine_are_refused() {
    raft-server init --nodes 10.0.0.2 --out other
    refused "is this the machine of this node" other/node-1/install.sh --bootstrap
    equal "$(checksums)" ""
}

first_start_makes_a_cluster() {
    raft-server init --nodes 10.0.0.1 --etcd-port 2379 --out cluster
    cluster/node-1/install.sh --bootstrap
    equal "$(property ActiveState) $(property UnitFileState)" "active enabled"
    equal "$(property FragmentPath | sed 's|^/usr||')" /lib/systemd/system/raft-server.service
    raft-server put greeting hello
    equal "$(value_of greeting)" hello
    eventually has StatusText "node 1 leads in term *"
    raft-server snapshot save saved.snapshot
    [ ! -e /run/raft-server.first-start ]
}

service_is_confined() {
    local pid
    pid="$(property MainPID)"
    equal "$(stat -c %U "/proc/$pid") $(stat -c '%U %a' /etc/raft-server/node.key)" "raft raft 600"
    grep -E '^CapBnd:\s0+$' "/proc/$pid/status"
    refused "Read-only file system" nsenter --target "$pid" --mount touch /etc/raft-server/new
    awk '/Max open files/ { exit !($4 == $5 && $4 >= 2048) }' "/proc/$pid/limits"
    systemd-analyze security --threshold=20 raft-server | tail -n 1
}

files_of_another_cluster_are_refused() {
    refused "exists and differs" other/node-1/install.sh --bootstrap
    refused "nothing was installed" other/node-1/install.sh --bootstrap --replace
    cmp cluster/node-1/node.key /etc/raft-server/node.key
    cluster/node-1/install.sh 2>&1 | grep "runs already"
}

killed_node_is_restarted() {
    kill -KILL "$(property MainPID)"
    eventually has NRestarts 1
    eventually has ActiveState active
    equal "$(value_of greeting)" hello
}

upgrade_restarts_nothing() {
    local pid
    pid="$(property MainPID)"
    dpkg-deb --raw-extract ./raft-server_*.deb later
    sed -i 's/^Version: .*/&+later/' later/DEBIAN/control
    dpkg-deb -Znone --build later later.deb
    apt-get install -y ./later.deb | grep "one node of the cluster at a time"
    equal "$(property MainPID) $(property ActiveState)" "$pid active"
    equal "$(readlink "/proc/$pid/exe" | grep -c deleted)" 1
    systemctl restart raft-server
    equal "$(readlink "/proc/$(property MainPID)/exe")" /usr/bin/raft-server
    equal "$(value_of greeting)" hello
}

node_starts_at_boot() {
    equal "$(property ActiveState)" active
    equal "$(value_of greeting)" hello
}

removal_keeps_data_and_keys() {
    local pid
    pid="$(property MainPID)"
    apt-get remove -y raft-server
    [ ! -e "/proc/$pid" ]
    [ ! -e /usr/bin/raft-server ]
    journalctl --boot --unit raft-server | grep "shut down"
    apt-get install -y ./raft-server_*.deb
    systemctl start raft-server
    equal "$(value_of greeting) $(property UnitFileState)" "hello enabled"
}

purge_keeps_data_and_keys() {
    local before
    systemctl stop raft-server
    before="$(checksums)"
    apt-get purge -y raft-server
    equal "$(checksums)" "$before"
    equal "$(find /etc/systemd /usr -name '*raft-server*')" ""
    apt-get install -y ./raft-server_*.deb
    systemctl start raft-server
    equal "$(value_of greeting)" hello
}

# With the flag of the first start, this node would elect itself and serve an empty store.
lost_disk_makes_no_new_cluster() {
    forget_node
    cluster/node-1/install.sh --bootstrap
    systemctl stop raft-server
    rm -r "$data"
    systemctl start raft-server
    grep -x "bootstrap none" "$data/IDENTITY"
    has StatusText "node 1 knows no leader*"
}

recorded_data_of_the_first_release_is_served() {
    forget_node
    configure_from_example "$(sed -n 's/^cluster //p' leader/IDENTITY)"
    cp --recursive leader/. "$data"
    chown --recursive raft: "$data"
    example/node-1/install.sh
    for number in 0 1 2 3 4 5; do equal "$(value_of "key $number")" value; done
    raft-server put "key 0" later
    equal "$(value_of "key 0")" later
}

data_of_the_released_program_is_served() {
    forget_node
    configure_from_example 000000000000000000000000000000aa
    install -o raft -m 600 example/node-1/{node.toml,ca.pem,node.pem,node.key} /etc/raft-server
    systemd-run --unit released --uid raft /opt/released serve --config /etc/raft-server/node.toml --bootstrap
    for number in $(seq 20); do /opt/released put "key $number" "value $number"; done
    systemctl stop released
    systemctl start raft-server
    for number in $(seq 20); do equal "$(value_of "key $number")" "value $number"; done
}

# With a host name, for the resolver of the static program, and with the data on another volume.
tarball_runs_without_the_package() {
    forget_node
    apt-get purge -y raft-server
    userdel raft
    tar --extract --file raft-server-*.tar.gz --directory /usr/local --strip-components 1 --no-overwrite-dir
    PATH=/usr/local/bin:$PATH
    raft-server init --nodes machine-1 --data-dir "/srv/raft data" --out named
    named/node-1/install.sh --bootstrap
    RAFT_CLIENT=$PWD/named/admin/client.toml
    raft-server put greeting static
    systemctl restart raft-server
    equal "$(value_of greeting)" static
    equal "$(stat -c %U "/srv/raft data/IDENTITY")" raft
    man raft-server-serve | grep -e --bootstrap
}

static_program_needs_no_library() {
    mkdir -p empty/dev
    for device in random urandom; do
        touch "empty/dev/$device"
        mount --bind "/dev/$device" "empty/dev/$device"
    done
    cp /usr/local/bin/raft-server named/admin/* empty
    equal "$(chroot empty /raft-server get greeting --output raw --client client.toml --endpoints 10.0.0.1:7001)" static
}

exec 3>&1
trap 'echo "failed in line $LINENO: $BASH_COMMAND"' ERR
trap '[ $? = 0 ] || { echo FAILED && cat step.log && journalctl -u raft-server -n 15 --no-pager; } >&3' EXIT
for step in "$@"; do
    printf '%s ... ' "${step//_/ }"
    "$step" >step.log 2>&1
    echo ok
done
