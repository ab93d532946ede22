# shellcheck shell=bash
# Functions of the scripts that build programs in Go. They run in the root of the repository.

go_version=1.26

# Takes the target directory. Puts a Go that is new enough on PATH, from conda-forge if there is none; or fails.
find_go() {
    local prefix="$1/tools/go-$go_version"
    has_new_go && return
    if [ ! -x "$prefix/bin/go" ]; then
        command -v micromamba >/dev/null || return
        micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge \
            "go-nocgo=$go_version" >&2 || return
    fi
    export PATH="$prefix/bin:$PATH"
    has_new_go
}

has_new_go() {
    local found
    found="$(go env GOVERSION 2>/dev/null)" && printf '%s\n' "go$go_version" "$found" | sort --check=quiet -V
}

# Takes the target directory. Puts etcd, etcdctl and etcdutl of the release that etcd/go/go.mod names on PATH; or fails.
find_new_etcd() {
    local directory="$1/tools/etcd"
    find_go "$1" || return
    go -C scripts/etcd/go build -o "$directory/" tool && mv "$directory/server" "$directory/etcd" || return
    export PATH="$directory:$PATH"
}
