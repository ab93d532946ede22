# shellcheck shell=bash
# Functions of the scripts that install packages of Debian. On a terminal they ask first; INSTALL_PACKAGES=yes or
# INSTALL_PACKAGES=no gives the answer in advance.

is_on_terminal() {
    { [ -t 0 ] || [ -t 1 ] || [ -t 2 ]; } && { : </dev/tty; } 2>/dev/null
}

# Runs a command as root. Without a terminal it fails if that needs a password.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    elif sudo -n true 2>/dev/null || { is_on_terminal && command -v sudo >/dev/null; }; then
        sudo "$@"
    else
        return 1
    fi
}

# Takes the command that would change the system. Fails if the user does not want it.
may_change_system() {
    local answer="${INSTALL_PACKAGES:-}"
    case "$answer" in
        yes | no) ;;
        "")
            is_on_terminal || return 0
            printf 'Run "%s" as root? [y/N] ' "$*" >/dev/tty
            read -r answer </dev/tty || return 1
            ;;
        *) echo "INSTALL_PACKAGES is \`$answer\`, and must be yes or no; nothing is installed" >&2 && return 1 ;;
    esac
    [[ $answer =~ ^[Yy]([Ee][Ss])?$ ]]
}

# Fails where there is no apt, no permission of the user, or no way to become root.
install_packages() {
    command -v apt-get >/dev/null 2>&1 && { [ "$(id -u)" = 0 ] || command -v sudo >/dev/null; } &&
        may_change_system apt-get install "$@" && as_root apt-get update -q &&
        as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y "$@"
}
