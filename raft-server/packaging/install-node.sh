#!/bin/sh
# Makes this machine the node that the files beside this script describe, as a service of systemd.
set -eu

configuration=/etc/raft-server
first_start=/run/raft-server.first-start
units=/etc/systemd/system

usage() {
    cat <<'TEXT'
usage: sudo ./install.sh [--bootstrap] [--replace]

Copies node.toml and the certificates to /etc/raft-server, starts raft-server.service, and enables it.

  --bootstrap  the first start of a new cluster; without it a new node waits until it is added
  --replace    replace files in /etc/raft-server that differ; each is kept as NAME.~N~
TEXT
}

say() {
    printf 'install.sh: %s\n' "$*" >&2
}

fail() {
    say "$@"
    exit 1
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

    for file in node.toml *.pem *.key; do
        if [ -f "$file" ] && [ -e "$configuration/$file" ] && [ "$replace" = no ] &&
            ! cmp -s "$file" "$configuration/$file"; then
            fail "$configuration/$file exists and differs: if this is the right machine, add --replace"
        fi
    done

    # The service has none of the variables of this shell.
    if ! findings=$(env -i "$program" check --config node.toml 2>&1); then
        printf '%s\n' "$findings" >&2
        fail "nothing was installed"
    fi
    printf '%s\n' "$findings" >&2
    case $findings in
    *"cannot be bound"*) fail "nothing was installed: is this the machine of this node, and are its ports free?" ;;
    esac
    data=$(printf '%s\n' "$findings" | sed -n 's/.* is valid: .* data in //p')
    case $data in
    "$PWD"/* | [!/]* | "") fail "data_dir in node.toml must be an absolute path outside of this directory" ;;
    /home/* | /root/* | /tmp/* | /var/tmp/*) fail "the service cannot see $data: choose another data_dir" ;;
    esac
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
for argument in "$@"; do
    case $argument in
    --bootstrap) bootstrap=yes ;;
    --replace) replace=yes ;;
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
