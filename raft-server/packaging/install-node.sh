#!/bin/sh
# Makes this machine the node that the files beside this script describe, as a service of systemd.
set -eu

configuration=/etc/raft-server
first_start=/run/raft-server.first-start
units=/etc/systemd/system

usage() {
    cat <<'TEXT'
usage: sudo ./install.sh [--bootstrap] [--replace] [--behind-nat]

Copies node.toml and the certificates to /etc/raft-server, starts raft-server.service, and enables it.

  --bootstrap   the first start of a new cluster; without it a new node waits until it is added
  --replace     replace files in /etc/raft-server that differ, unless they are newer; each is kept as NAME.~N~
  --behind-nat  the other nodes reach this machine at an address that it does not have itself
TEXT
}

say() {
    printf 'install.sh: %s\n' "$*" >&2
}

fail() {
    say "$@"
    exit 1
}

# The serial numbers that the lists in a file revoke, one a line.
revoked_in() {
    "$program" cert show --output json "$1" 2>/dev/null | grep -o '"revoked":\[[^]]*' | cut -d '[' -f 2 |
        tr -d '"' | tr , '\n' | grep . || true
}

# When the certificates in a file were issued, the earliest first.
issued_in() {
    "$program" cert show --output json "$1" 2>/dev/null | grep -o '"valid_from_unix":[0-9]*' | cut -d : -f 2 | sort -n
}

# Whether a file would undo a revocation, a renewal or a change of authorities in the installed one.
is_older() {
    case $1 in *.pem) ;; *) return 1 ;; esac
    if revoked_in "$configuration/$1" | grep -qvxF -e "$(revoked_in "$1")"; then return 0; fi
    for end in head tail; do
        own=$(issued_in "$1" | "$end" -n 1)
        installed=$(issued_in "$configuration/$1" | "$end" -n 1)
        if [ -n "$own" ] && [ -n "$installed" ] && [ "$own" -lt "$installed" ]; then return 0; fi
    done
    return 1
}

cluster_in() {
    grep -s '^ *cluster_id' "$1" | grep -oE '[0-9a-fA-F]{32}' || true
}

check_installed_files() {
    differing=
    older=
    for file in node.toml *.pem *.key; do
        if [ ! -f "$file" ] || [ ! -e "$configuration/$file" ] || cmp -s "$file" "$configuration/$file"; then
            continue
        fi
        differing="$differing $file"
        say "$configuration/$file exists and differs"
        # The files of another cluster are neither older nor newer.
        if [ "$(cluster_in node.toml)" = "$(cluster_in "$configuration/node.toml")" ] && is_older "$file"; then
            older="$older $file"
        fi
    done
    [ -z "$older" ] || fail "nothing was installed: these files are older than the installed ones, and would undo" \
        "a revocation or a renewal:$older. Copy them from $configuration to $PWD, with node.key if that differs;" \
        "to go back on purpose, move them out of $configuration"
    [ -z "$differing" ] || [ "$replace" = yes ] ||
        fail "nothing was installed: if this is the right machine, add --replace to replace$differing"
}

# A node that waits may be a member that has lost its disk. One that has had a leader refuses the flag itself.
check_first_start() {
    if [ "$bootstrap" = yes ] && grep -qsx 'bootstrap none' "$data/IDENTITY"; then
        fail "nothing was installed: this node has started without --bootstrap, and waits to be added to a cluster." \
            "If that cluster exists, leave out the flag and use \`raft-server members add\` or \`members replace\`." \
            "For a new cluster, run \`raft-server log bootstrap --config $configuration/node.toml\`," \
            "and this script without the flag"
    fi
}

# Finds whatever stands in the way before anything is changed.
check() {
    [ "$(id -u)" = 0 ] || fail "this needs root: run it with sudo"
    [ -d /run/systemd/system ] ||
        fail "systemd does not run here: start the node with \`raft-server serve --config node.toml\`"
    [ -f node.toml ] || fail "$PWD has no node.toml: copy the whole directory of the node"
    program=/usr/bin/raft-server
    [ -x "$program" ] || program=/usr/local/bin/raft-server
    [ -x "$program" ] || fail "raft-server is neither in /usr/bin nor in /usr/local/bin: install it first"

    check_installed_files

    # The service has none of the variables of this shell.
    if ! findings=$(env -i "$program" check --config node.toml 2>&1); then
        printf '%s\n' "$findings" >&2
        fail "nothing was installed"
    fi
    printf '%s\n' "$findings" >&2
    case $findings in
    *"cannot be bound"*) fail "nothing was installed: is this the machine of this node, and are its ports free?" ;;
    *"is no address of this machine"*)
        [ "$behind_nat" = yes ] ||
            fail "nothing was installed: is this the machine of this node? If so, add --behind-nat"
        ;;
    esac
    data=$(printf '%s\n' "$findings" | sed -n 's/.* is valid: .* data in //p')
    case $data in
    "$PWD"/* | [!/]* | "") fail "data_dir in node.toml must be an absolute path outside of this directory" ;;
    /home/* | /root/* | /tmp/* | /var/tmp/*) fail "the service cannot see $data: choose another data_dir" ;;
    esac
    check_first_start
}

add_user() {
    getent group raft >/dev/null || groupadd --system raft
    getent passwd raft >/dev/null ||
        useradd --system --gid raft --home-dir /var/lib/raft-server --shell /usr/sbin/nologin raft
}

copy_files() {
    [ -d "$configuration" ] || install -d -m 755 "$configuration"
    for file in node.toml *.pem *.key; do
        [ -f "$file" ] || continue
        cmp -s "$file" "$configuration/$file" || install --backup=numbered -m 600 "$file" "$configuration/$file"
        case $file in
        *.key) chown raft:raft "$configuration/$file" && chmod 600 "$configuration/$file" ;;
        *) chmod 644 "$configuration/$file" ;;
        esac
    done
}

add_unit() {
    # A copy in /etc would hide the unit of the package, and its upgrades.
    if ! systemctl cat raft-server.service >/dev/null 2>&1; then
        [ -f raft-server.service ] || fail "$PWD has no raft-server.service: copy the whole directory of the node"
        sed "s|^ExecStart=/usr/bin/raft-server|ExecStart=$program|" raft-server.service >"$units/raft-server.service"
    fi
    if [ "$data" != /var/lib/raft-server ]; then
        # A directory with files in it keeps its owner: it may have been named by mistake.
        if [ ! -d "$data" ] || [ -z "$(find "$data/" -mindepth 1 -maxdepth 1 ! -name lost+found)" ]; then
            install -d -m 700 -o raft -g raft "$data"
        fi
        mkdir -p "$units/raft-server.service.d"
        printf '[Unit]\nRequiresMountsFor="%s"\n\n[Service]\nReadWritePaths="%s"\n' "$data" "$data" \
            >"$units/raft-server.service.d/data-directory.conf"
    fi
    systemctl daemon-reload
}

start() {
    if systemctl is-active --quiet raft-server.service; then
        systemctl enable --quiet raft-server.service
        say "the node runs already; a changed node.toml takes effect with: systemctl restart raft-server"
        return
    fi
    trap 'rm -f "$first_start"' EXIT
    trap 'exit 1' HUP INT TERM
    [ "$bootstrap" = no ] || echo RAFT_SERVER_BOOTSTRAP=true >"$first_start"
    had_data=no
    [ ! -e "$data/IDENTITY" ] || had_data=yes
    systemctl reset-failed raft-server.service 2>/dev/null || true
    if ! systemctl start raft-server.service; then
        # Otherwise systemd tries again, and then without the flag.
        systemctl stop raft-server.service
        journalctl --unit raft-server.service --lines 10 --no-pager --output cat >&2
        fail "the node did not start: correct the cause, and run this script again"
    fi
    systemctl enable --quiet raft-server.service
    if [ "$had_data" = yes ]; then
        say "the node runs, with the data that it found in $data"
    elif [ "$bootstrap" = yes ]; then
        say "the node runs; the cluster elects its first leader when all of its nodes run"
    else
        say "the node runs, and waits until it is added with \`raft-server members add\`"
    fi
    say "it starts at every boot; see \`systemctl status raft-server\` and \`journalctl -u raft-server\`"
}

bootstrap=no
replace=no
behind_nat=no
for argument in "$@"; do
    case $argument in
    --bootstrap) bootstrap=yes ;;
    --replace) replace=yes ;;
    --behind-nat) behind_nat=yes ;;
    -h | --help) usage && exit 0 ;;
    *) say "unknown argument: $argument" && usage >&2 && exit 2 ;;
    esac
done

umask 022
PATH=$PATH:/usr/sbin:/sbin
cd "$(dirname "$0")"
check
add_user
copy_files
add_unit
start
