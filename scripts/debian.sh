# shellcheck shell=bash
# Functions of the scripts that install packages of Debian.

# Runs a command as root, if that needs no password.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    elif sudo -n true 2>/dev/null; then
        sudo "$@"
    else
        return 1
    fi
}

# Fails where there is no apt, or where it would need a password.
install_packages() {
    command -v apt-get >/dev/null 2>&1 && as_root apt-get update -q &&
        as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y "$@"
}
