"""Runs the commands of commands.txt against both sides and compares what they print."""

import concurrent.futures
import json
import os
import pathlib
import re
import subprocess

import permitted
from members import OWN_FIELDS, encode, masked

HERE = pathlib.Path(__file__).parent
TIMEOUT_SECONDS = 60
# Ids, terms, hashes and sizes in JSON.
MASKED_FIELDS = OWN_FIELDS | {
    "memberID", "hash", "dbSize", "dbSizeInUse", "dbSizeQuota",
    "raftIndex", "raftTerm", "raftAppliedIndex", "token",
}
# The same in any text, and the addresses, versions and times of each side.
MASKED_TEXTS = [
    (r"(https?://)?(127\.0\.0\.1|localhost):\d+", "URL"),
    (r'("(ClusterID|MemberID|RaftTerm)" :) \d+', r"\1 *"),
    (r"(?<![0-9A-Za-z])(?!0{8})[0-9a-f]{12,19}(?![0-9A-Za-z])", "ID"),
    (r"\b3\.[4-7]\.\d+\b", "VERSION"),
    (r"took (= )?\S+", "took *"),
    # Go's protobuf library varies the blanks in the text of a message on purpose.
    (r"(memberID:\d+) +(alarm:[A-Z]+) ?", r"\1 \2"),
    (r"remaining\(\d+s\)", "remaining(*)"),
]


def compare(etcd, ours, extra_write):
    """Returns the number of commands whose outputs differ."""
    commands, differences = read_commands(), 0
    with concurrent.futures.ThreadPoolExecutor() as threads:
        for index, command in enumerate(commands):
            if extra_write and index == len(commands) // 2:
                ours[0].call("kv/put", {"key": encode(b"extra")})
            for member in ours:
                member.catch_up()
            sides = [(etcd, [etcd]), (ours[index % len(ours)], ours)]
            outputs = list(threads.map(lambda side: run(command, *side), sides))
            expected, found = outputs
            for name in re.findall(r"# known: (\S+)", command):
                expected, found = permitted.align_text(name, expected, found)
            # A command that fails or hangs on both sides by mistake would compare nothing.
            if expected != found or not expected.endswith("exit 0"):
                differences += 1
                print(f"DIFFERENT: {command}")
                for name, output in zip(["etcd", "raft-server"], outputs):
                    print(f"  {name}:" + "".join(f"\n    {line[:1000]}" for line in output.splitlines()))
    print(f"commands: {len(commands)} compared")
    return differences


def read_commands():
    lines = re.split(r"\n(?! )", (HERE / "commands.txt").read_text())
    return [line for line in lines if line and not line.startswith("#")]


def run(command, member, members):
    variables = {
        "BASH_ENV": str(HERE / "commands.sh"),
        "ETCDCTL_ENDPOINTS": member.url,
        "ETCDCTL_DIAL_TIMEOUT": "20s",
        "ETCDCTL_COMMAND_TIMEOUT": "20s",
        "URL": member.url,
        "ALL_URLS": ",".join(it.url for it in members),
    }
    result = subprocess.run(
        ["timeout", str(TIMEOUT_SECONDS), "bash", "-e", "-o", "pipefail", "-c", command], env=os.environ | variables,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False,
    )
    lines = result.stdout.decode(errors="backslashreplace").splitlines()
    # The log lines of etcdctl repeat its errors, with times and addresses.
    lines = [comparable(line) for line in lines if not line.startswith('{"level":')]
    return "\n".join([*lines, f"exit {result.returncode}"])


def comparable(line):
    if line.startswith(("{", "[")):
        try:
            value = json.loads(line, object_hook=masked_object)
            line = json.dumps(value, sort_keys=True, separators=(",", ":"))
        except ValueError:
            pass
    for pattern, replacement in MASKED_TEXTS:
        line = re.sub(pattern, replacement, line)
    return line


def masked_object(fields):
    if "members" in fields:
        # etcd has one member here and raft-server three, so the forms of members are compared.
        forms = {comparable(json.dumps(masked(member, {"ID", "name"}))) for member in fields["members"]}
        return fields | {"members": sorted(forms)}
    return masked(fields, MASKED_FIELDS | ({"leader"} if "raftTerm" in fields else set()))
