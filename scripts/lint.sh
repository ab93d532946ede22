#!/usr/bin/env bash
# Checks Python with ruff and mypy, shell with shellcheck, and Go with `go vet`: every file that git does not ignore,
# except those in lint_exempt.txt. A linter is installed when there is a file for it. One that cannot be installed is
# skipped, which is a failure with CI=true.
#
# usage: lint.sh [TARGET_DIR]
set -euo pipefail

target_dir="$(realpath -m "${1:-${CARGO_TARGET_DIR:-$(dirname "$0")/../target}}")"
cd "$(dirname "$0")/.."
source scripts/debian.sh
source scripts/go.sh

exempt_list=scripts/lint_exempt.txt
python_linters=(ruff==0.17.5 mypy==2.4.1)
environment="$target_dir/tools/linters"
status=0

main() {
    local file shell_files=() python_files=() go_files=()
    local -A exempt=()
    while read -r file; do
        exempt[$file]=1
        [ -f "$file" ] || fail "$exempt_list names $file, which does not exist: correct or remove that line"
    done < <(grep -v -e '^#' -e '^$' "$exempt_list")

    while IFS= read -r -d '' file; do
        if [ -n "${exempt[$file]:-}" ] || [ ! -f "$file" ] || [ -L "$file" ]; then
            continue
        fi
        find_language "$file"
        case "$language" in
            shell) shell_files+=("./$file") ;;
            python) python_files+=("./$file") ;;
            go) go_files+=("./$file") ;;
        esac
    done < <(git ls-files -z --cached --others --exclude-standard)
    wait $! || fail "git cannot list the files"

    [ "${#shell_files[@]}" = 0 ] || lint_shell "${shell_files[@]}"
    [ "${#python_files[@]}" = 0 ] || lint_python "${python_files[@]}"
    [ "${#go_files[@]}" = 0 ] || lint_go "${go_files[@]}"
    return "$status"
}

# Sets `language` by the extension of a file or by its first line. A subshell for each file would take seconds.
find_language() {
    local line=
    case "$1" in
        *.sh | *.bash) language=shell ;;
        *.py | *.pyi) language=python ;;
        *.go) language=go ;;
        *)
            language=
            IFS= read -r -n 200 line <"$1" || true
            if [[ $line =~ ^#!.*[/\ ](sh|bash|dash|ksh)([[:space:]]|$) ]]; then
                language=shell
            elif [[ $line =~ ^#!.*[/\ ]python[0-9.]*([[:space:]]|$) ]]; then
                language=python
            fi
            ;;
    esac
}

lint_shell() {
    if command -v shellcheck >/dev/null || install_packages shellcheck; then
        check shellcheck "$#" shellcheck --external-sources "$@"
    else
        skip shellcheck "it is missing. On Debian: sudo apt-get install -y shellcheck"
    fi
}

lint_python() {
    if ! install_python_linters; then
        skip "ruff and mypy" "pip cannot install ${python_linters[*]}. On Debian it needs the package python3-venv"
        return
    fi
    # Scripts set sys.path or sys.dont_write_bytecode before they import their neighbours, which E402 forbids.
    check ruff "$#" "$environment/bin/ruff" check --quiet --isolated --no-cache --target-version py311 \
        --line-length 120 --extend-select ANN,E501 --ignore E402 "$@"
    check mypy "$#" in_each_directory run_mypy "$@"
}

lint_go() {
    if find_go "$target_dir"; then
        check gofmt "$#" test -z "$(gofmt -l "$@" | tee -a /dev/stderr)"
        check "go vet" "$#" in_each_directory run_go_vet "$@"
    else
        skip "go vet" "Go $go_version is missing. Put it on PATH, or micromamba, which then installs it"
    fi
}

install_python_linters() {
    [ "$(cat "$environment/installed" 2>/dev/null)" != "${python_linters[*]}" ] || return 0
    { python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv; } &&
        python3 -m venv --clear "$environment" &&
        "$environment/bin/pip" --quiet --disable-pip-version-check install "${python_linters[@]}" &&
        echo "${python_linters[*]}" >"$environment/installed"
}

# A script may import an exempt one and call its functions, which have no annotations.
run_mypy() {
    "$environment/bin/mypy" --strict --follow-imports silent --allow-untyped-calls --scripts-are-modules \
        --config-file= --cache-dir "$environment/mypy-cache" --no-error-summary "$@"
}

# The files of a module are checked as a package, so that build constraints apply.
run_go_vet() (
    cd "${1%/*}" || exit
    if [ -f "$(go env GOMOD)" ]; then
        go vet .
    else
        go vet "${@##*/}"
    fi
)

# Calls a function with the files of each directory. mypy refuses two modules of one name, and Go two packages.
in_each_directory() {
    local run="$1" directory file files result=0
    shift
    local -A directories=()
    for file; do
        directories[${file%/*}]=1
    done
    for directory in "${!directories[@]}"; do
        files=()
        for file; do
            [ "${file%/*}" != "$directory" ] || files+=("$file")
        done
        "$run" "${files[@]}" || result=1
    done
    return "$result"
}

# Takes the name of a linter, the number of its files, and its command.
check() {
    if "${@:3}"; then
        echo "$1: passed (files: $2)"
    else
        fail "$1: FAILED"
    fi
}

skip() {
    echo "$1: skipped: $2" >&2
    [ "${CI:-}" != true ] || fail "$1: FAILED: nothing may be skipped with CI=true"
}

fail() {
    echo "$1" >&2
    status=1
}

main
