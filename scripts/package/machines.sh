#!/usr/bin/env bash
# machines.sh DIRECTORY up COUNT [FILE...]   boots machines; the files are in each operator's home directory
# machines.sh DIRECTORY run NUMBER [COMMAND] runs a command, or a shell, as the user `operator` of a machine
# machines.sh DIRECTORY reboot NUMBER        shuts a machine down and boots it again
# machines.sh DIRECTORY down                 shuts all of them down and deletes them
#
# A machine is a minimal Debian, booted by systemd-nspawn. Machine N has the address 10.0.0.N on a bridge that
# has no connection to the host. Operators have sudo, and reach each other with ssh. Needs root.
# The first run makes the root directory that all machines copy: CLEAN_ROOT, or DIRECTORY/../clean-root.
set -euo pipefail

[ $# -ge 2 ] || { sed -n '2,9s/^# \?//p' "$0" >&2 && exit 2; }
directory="$(realpath -m "$1")"
clean="${CLEAN_ROOT:-$(dirname "$directory")/clean-root}"
# Namespaces and control groups have one set of names for the whole host.
prefix="raft-$(cksum <<<"$directory" | cut -d ' ' -f 1)"

fail() {
    echo "machines.sh: $*" >&2
    exit 1
}

# The release of the host, whose libraries the program was linked with, from the mirror of the host.
make_clean_root() {
    local suite mirror
    suite="$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)"
    # shellcheck disable=SC2016 # apt replaces these.
    mirror="$(apt-get indextargets --format '$(REPO_URI)' "Codename: $suite" 'Component: main' | sed -n 1p)"
    [ -n "$mirror" ] || fail "apt knows no mirror of $suite: run apt-get update"
    [ ! -e "$clean" ] || fail "$clean is incomplete, or no root directory of this script: remove it"
    echo "making a clean root directory in $clean; this takes minutes, once" >&2
    debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,sudo,openssh-server,man-db,curl \
        "$suite" "$clean" "$mirror" >"$clean.log" 2>&1 || fail "debootstrap failed: see $clean.log"
    rm -f "$clean"/var/cache/apt/archives/*.deb
    touch "$clean/.complete"
}

make_machine() {
    local number="$1" root="$directory/$1" home
    shift
    cp --archive --reflink=auto "$clean" "$root"
    echo "machine-$number" >"$root/etc/hostname"
    printf '127.0.0.1 localhost\n' >"$root/etc/hosts"
    for other in $(seq 9); do echo "10.0.0.$other machine-$other"; done >>"$root/etc/hosts"
    : >"$root/etc/resolv.conf"
    : >"$root/etc/machine-id"
    chroot "$root" useradd --create-home --no-user-group --shell /bin/bash operator
    echo 'operator ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/operator"
    home="$root/home/operator"
    mkdir -m 700 "$home/.ssh"
    cp "$directory/key" "$home/.ssh/id_ed25519"
    cp "$directory/key.pub" "$home/.ssh/authorized_keys"
    echo "* $(cat "$root/etc/ssh/ssh_host_ed25519_key.pub")" >"$home/.ssh/known_hosts"
    [ $# = 0 ] || cp --recursive "$@" "$home"
    chroot "$root" chown --recursive operator: /home/operator
    chmod 755 "$home"

    ip netns add "$prefix-$number"
    ip -n "$prefix" link add "port$number" type veth peer name eth0 netns "$prefix-$number"
    ip -n "$prefix" link set "port$number" master bridge0 up
    ip -n "$prefix-$number" address add "10.0.0.$number/24" dev eth0
    ip -n "$prefix-$number" link set eth0 up
    ip -n "$prefix-$number" link set lo up
}

# Without systemd on the host nobody gives a machine control groups of its own. These are below those of the caller.
enter_control_groups() {
    local mount own group
    for mount in /sys/fs/cgroup /sys/fs/cgroup/unified /sys/fs/cgroup/systemd; do
        [ -e "$mount/cgroup.procs" ] || continue
        own="$(sed -n 's/^0:://p' /proc/self/cgroup)"
        [ -e "$mount/cgroup.controllers" ] || own="$(sed -n 's/^[0-9]*:name=systemd://p' /proc/self/cgroup)"
        group="$mount$own/$prefix-$1"
        mkdir -p "$group"
        echo "$group" >>"$directory/$1.groups"
        echo "$BASHPID" >"$group/cgroup.procs"
    done
}

boot() {
    (
        options=()
        if [ ! -d /run/systemd/system ]; then
            enter_control_groups "$1"
            options=(--keep-unit)
        fi
        echo "$BASHPID" >"$directory/$1.pid"
        exec setsid systemd-nspawn --boot --quiet --register=no "${options[@]}" --console=read-only \
            --directory "$directory/$1" --machine "$prefix-$1" --hostname "machine-$1" --resolv-conf=off \
            --link-journal=no --network-namespace-path "/run/netns/$prefix-$1"
    ) </dev/null >"$directory/$1.log" 2>&1 &
}

# The process id of the machine's systemd-nspawn, if that runs.
supervisor() {
    local pid
    pid="$(cat "$directory/$1.pid" 2>/dev/null)" && grep -qsF "$prefix-$1" "/proc/$pid/cmdline" && echo "$pid"
}

inside() {
    local parent first
    parent="$(supervisor "$1")" && first="$(pgrep --parent "$parent" --exact systemd)" ||
        fail "machine $1 does not run in $directory"
    shift
    nsenter --target "$first" --mount --uts --ipc --net --pid --root --wd \
        env -i PATH=/usr/sbin:/usr/bin TERM="${TERM:-dumb}" "$@"
}

await_boot() {
    for _ in $(seq 600); do
        case "$(inside "$1" systemctl is-system-running 2>/dev/null)" in running | degraded) return ;; esac
        sleep 0.2
    done
    cat "$directory/$1.log" >&2
    fail "machine $1 did not boot"
}

shut_down() {
    local pid group
    if pid="$(supervisor "$1")"; then
        kill "$pid"
        for _ in $(seq 600); do
            supervisor "$1" >/dev/null || break
            sleep 0.2
        done
        ! supervisor "$1" >/dev/null || fail "machine $1 (process $pid) does not shut down"
    fi
    [ -e "$directory/$1.groups" ] || return 0
    while read -r group; do
        find "$group" -depth -type d -exec rmdir {} + 2>/dev/null || true
    done <"$directory/$1.groups"
    rm "$directory/$1.groups"
}

up() {
    local count="$1" tool number
    shift
    [[ $count =~ ^[1-9]$ ]] || fail "the number of machines is 1 to 9"
    for tool in debootstrap systemd-nspawn ip ssh-keygen pgrep; do
        command -v "$tool" >/dev/null ||
            fail "$tool is missing: apt-get install debootstrap systemd-container iproute2 openssh-client procps"
    done
    [ ! -e "$directory" ] || fail "$directory exists: end its machines with: $0 $directory down"
    mkdir -p "$(dirname "$directory")"
    [ -e "$clean/.complete" ] || make_clean_root
    mkdir -m 700 "$directory"
    echo "$count" >"$directory/count"
    ssh-keygen -q -t ed25519 -N '' -f "$directory/key"
    ip netns add "$prefix"
    ip -n "$prefix" link add bridge0 up type bridge
    for number in $(seq "$count"); do
        make_machine "$number" "$@"
        boot "$number"
    done
    for number in $(seq "$count"); do await_boot "$number"; done
}

down() {
    local number
    [ -e "$directory/count" ] || return 0
    for number in $(seq "$(cat "$directory/count")"); do
        shut_down "$number"
        ip netns delete "$prefix-$number" 2>/dev/null || true
    done
    ip netns delete "$prefix" 2>/dev/null || true
    rm -rf --one-file-system "$directory"
}

[ "$(id -u)" = 0 ] || fail "booting machines needs root"
action="$2"
shift 2
case "$action" in
up) up "$@" ;;
run) inside "$1" setpriv --reuid operator --regid users --init-groups --reset-env \
    env --chdir /home/operator LANG=C.UTF-8 bash --login ${2+-c "${*:2}"} ;;
reboot) shut_down "$1" && boot "$1" && await_boot "$1" ;;
down) down ;;
*) fail "unknown action: $action" ;;
esac
