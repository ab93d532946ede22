#!/usr/bin/env python3
"""Kills the members of an etcd cluster while clients write, and starts raft-server on their directories.

usage: in_place.py PATH_OF_RAFT_SERVER

  ETCD_BIN  a directory with etcd; otherwise it is found on PATH
"""

import hashlib
import http.client
import itertools
import json
import os
import sys
import threading
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from subprocess import Popen
from typing import Any

sys.dont_write_bytecode = True
from trial import FAULTS, Failure, Trial, encode, find_programs, run, server_argument

WRITERS = 4
WRITES = 200


class Cluster:
    """Members that run either program, with the same flags."""

    def __init__(self, trial: Trial, name: str, count: int) -> None:
        self.trial, self.name = trial, name
        self.members: Sequence[int] = range(count)
        self.numbers = itertools.count()
        # The revision of each key whose write was acknowledged.
        self.acknowledged: dict[str, str] = {}
        # The program of etcd that has run last.
        self.etcd_program: str | Path = "etcd"

    def process(self, member: int) -> str:
        return f"{self.name}-{member}"

    def url(self, member: int) -> str:
        return f"http://127.0.0.1:{3380 + member}"

    def initial_flags(self, member: int) -> list[str]:
        return ["--initial-cluster", ",".join(f"m{it}={self.url(it)}" for it in self.members)]

    def flags(self, member: int) -> list[str]:
        peer, client = self.url(member), f"http://127.0.0.1:{3370 + member}"
        return [
            "--name", f"m{member}", "--data-dir", self.process(member), *self.initial_flags(member),
            "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
            "--listen-client-urls", client, "--advertise-client-urls", client]

    def start(self, program: Sequence[str | Path], members: Sequence[int]) -> None:
        if program[0] != SERVER:
            self.etcd_program = program[0]
        for member in members:
            self.trial.start(self.process(member), [*program, *self.flags(member)])
        for member in members:
            self.trial.until(self.process(member), 60, partial(self.call, member, "kv/range", key=encode("-")))

    def call(self, member: int, path: str, **request: object) -> dict[str, Any]:
        return self.request(member, "POST", f"/v3/{path}", json.dumps(request))

    def request(self, member: int, method: str, path: str, body: str | None = None) -> dict[str, Any]:
        connection = http.client.HTTPConnection("127.0.0.1", 3370 + member, timeout=10)
        try:
            connection.request(method, path, body)
            response = connection.getresponse()
            if response.status != 200:
                raise Failure(f"{path}: {response.status} {response.read().decode()}")
            return dict(json.load(response))
        finally:
            connection.close()

    def write_until(self, member: int, ended: threading.Event) -> None:
        while not ended.is_set():
            key = encode(f"key/{next(self.numbers)}")
            try:
                self.acknowledged[key] = self.call(member, "kv/put", key=key, value=key)["header"]["revision"]
            except FAULTS:
                pass

    def interrupt_writes(self, members: Sequence[int], stop: Callable[[Popen[bytes]], None]) -> None:
        """Calls `stop` with the process of each of these members, while clients write to the last one."""
        ended, wanted = threading.Event(), len(self.acknowledged) + WRITES
        writers = [threading.Thread(target=self.write_until, args=(members[-1], ended)) for _ in range(WRITERS)]
        for writer in writers:
            writer.start()
        try:
            self.trial.until("writes", 60, lambda: len(self.acknowledged) >= wanted)
            processes = [self.trial.processes.pop(self.process(member)) for member in members]
            for process in processes:
                stop(process)
            for process in processes:
                process.wait(60)
        finally:
            ended.set()
            for writer in writers:
                writer.join()

    def files(self) -> dict[Path, bytes]:
        directories = [self.trial.directory / self.process(member) / "member" for member in self.members]
        paths = [path for directory in directories for path in directory.rglob("*") if path.is_file()]
        return {path: hashlib.sha256(path.read_bytes()).digest() for path in paths}

    def check_members(self) -> None:
        def voters() -> list[str]:
            listed = self.call(0, "cluster/member/list")["members"]
            return sorted(url for it in listed if not it.get("isLearner") for url in it["peerURLs"])

        found, expected = voters(), sorted(map(self.url, self.members))
        self.trial.check(f"{self.name} has etcd's voters", found == expected, f"{len(found)} of {len(expected)}")

    def check_fence(self, member: int) -> None:
        name = self.process(member)
        said = refusal(self.trial, [self.etcd_program, *self.flags(member)])
        self.trial.check(f"{name}: etcd refuses to start", "snap" in said and "not a directory" in said, said[-60:])
        is_copied = (self.trial.directory / name / "member/snap/db").exists()
        self.trial.check(f"{name}: no job can copy etcd's database", not is_copied, "member/snap/db")

    def take_over(self, *groups: Sequence[int]) -> None:
        """Starts raft-server on one group of members after the other, and checks every member."""
        before = self.files()
        for group in groups:
            self.start([SERVER, "etcd"], group)
        for member in self.members:
            found = self.call(member, "kv/range", key=encode("key/"), range_end=encode("key0")).get("kvs", [])
            found = {it["key"]: it["mod_revision"] for it in found if it["value"] == it["key"]}
            lost = len(self.acknowledged.items() - found.items())
            detail = f"{lost} of {len(self.acknowledged)} lost"
            self.trial.check(f"{self.process(member)} has every acknowledged write", not lost, detail)
        self.call(0, "kv/put", key=encode("later"))
        self.check_members()
        for member in self.members:
            self.trial.kill(self.process(member))
        for member in self.members:
            self.check_fence(member)
            self.trial.output([SERVER, "unfence", "--data-dir", self.process(member)])
        is_unchanged = self.files() == before
        self.trial.check(f"{self.name}: etcd's files are given back unchanged", is_unchanged, f"{len(before)} files")


def refusal(trial: Trial, command: Sequence[str | Path]) -> str:
    try:
        trial.output(command)
    except Failure as failure:
        return str(failure)
    return ""


def steps(etcd: str, trial: Trial, _: object) -> None:
    for name, count in [("single", 1), ("killed", 3)]:
        cluster = Cluster(trial, name, count)
        cluster.start([etcd], cluster.members)
        said = refusal(trial, [SERVER, "etcd", *cluster.flags(0)])
        trial.check(f"{name}: a running etcd is refused", "etcd is using it" in said, said[-60:])
        cluster.interrupt_writes(cluster.members, lambda process: process.kill())
        cluster.take_over(cluster.members)
        cluster.start([etcd], cluster.members)
        found = cluster.call(0, "kv/range", key=encode("key/"), range_end=encode("key0"), count_only=True)
        trial.check(f"{name}: etcd serves them again", int(found["count"]) >= WRITES, f"{found['count']} keys")
        for member in cluster.members:
            trial.kill(cluster.process(member))

    cluster = Cluster(trial, "stale", 3)
    cluster.start([etcd], cluster.members)
    cluster.interrupt_writes([0], lambda process: process.terminate())
    cluster.interrupt_writes([1, 2], lambda process: process.kill())
    cluster.take_over([0, 1], [2])


SERVER = server_argument()

if __name__ == "__main__":
    programs = find_programs(["etcd"], os.environ.get("ETCD_BIN"), "Debian has it in etcd-server.")
    run(SERVER, partial(steps, programs["etcd"]), start_store=lambda *_: None)
