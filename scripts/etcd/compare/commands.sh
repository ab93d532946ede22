# shellcheck shell=bash
# The functions that commands.txt uses.

# Runs a command that must fail, and prints its exit status.
fails() {
    if "$@"; then
        return 1
    else
        echo "status $?"
    fi
}

# Runs etcdctl with an endpoint of the form HOST:PORT.
without_scheme() {
    ETCDCTL_ENDPOINTS="${URL#http://}" etcdctl "$@"
}

# Prints the body and the status of the response for a path. Further arguments are for curl.
http() {
    curl -sS -w '\n%{http_code}\n' "$URL$1" "${@:2}" | sed '/^$/d'
}

# Sends a body to a path after /v3/.
post() {
    http "/v3/$1" -d "$2" "${@:3}"
}

# Runs a transaction. The compares and the two branches each have their lines separated by semicolons.
txn() {
    local list
    for list in "${@:1:3}"; do
        [ -z "$list" ] || echo "${list//;/$'\n'}"
        echo
    done | etcdctl txn "${@:4}"
}

# Prints the header that logs a user in.
login() {
    curl -sSf "$URL/v3/auth/authenticate" -d "{\"name\":\"$1\",\"password\":\"$2\"}" |
        sed 's/.*"token":"\([^"]*\)".*/Authorization: \1/'
}

declare -A outputs processes

# Starts a command in the background, under a name for `take` and `stop`.
start() {
    local output
    exec {output}< <(exec "${@:2}" 2>&1)
    outputs[$1]=$output
    processes[$1]=$!
}

# Starts a request to a path after /v3/ in the same way.
stream() {
    start "$1" curl -sSN -w '\n' "$URL/v3/$2" -d "$3"
}

# Prints the next lines of a started command.
take() {
    local line count
    for ((count = 0; count < $2; count++)); do
        IFS= read -r -t 20 -u "${outputs[$1]}" line
        printf '%s\n' "$line"
    done
}

# Ends a started command and waits for it.
stop() {
    kill "${processes[$1]}" 2>/dev/null || true
    cat <&"${outputs[$1]}" >/dev/null
}

# Prints the first lines of a command that does not end by itself.
first() {
    start first "${@:2}"
    take first "$1"
    stop first
}

# Prints the first messages of a watch stream.
watch() {
    first "$1" curl -sSN "$URL/v3/watch" -d "$2"
}

# Waits until a prefix has this number of keys.
await_keys() {
    until [ "$(etcdctl get --prefix --keys-only "$1" | grep -c .)" = "$2" ]; do
        sleep 0.1
    done
}
