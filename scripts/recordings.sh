#!/usr/bin/env bash
# Fails if data that a release has written was changed. scripts/recordings.txt has the digest of each such recording.
#
# usage: recordings.sh [PATH]...    (with paths, prints their lines for that file)
set -euo pipefail
cd "$(dirname "$0")/.."

line_of() {
    local digest
    digest="$(find "$1" -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum)"
    echo "${digest:0:32} $1"
}

if [ "$#" != 0 ]; then
    for path; do line_of "$path"; done
    exit
fi

status=0
while read -r digest path; do
    if [ "$(line_of "$path")" != "$digest $path" ]; then
        echo "the recording $path was changed: restore it from the commit that added it" >&2
        status=1
    fi
done <scripts/recordings.txt
exit "$status"
