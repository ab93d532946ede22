#!/usr/bin/env python3
"""Changes the members of clusters of etcd 3.4 to 3.7, upgrades them, and starts raft-server on their directories.

usage: releases.py PATH_OF_RAFT_SERVER

  ETCD_RELEASES  the directory that releases.sh has filled
  TESTS          a pattern for the names of the cases to run
"""

import os
import re
import shutil
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
from in_place import SERVER, Cluster, refusal
from trial import Failure, Trial, encode, run

# With these flags etcd writes `*.snap` files. Without one, 3.6 does not start on a cluster that has grown under 3.5.
SNAPSHOTS = ["--snapshot-count", "4"]


class History(Cluster):
    """A cluster of etcd that begins with member 0. Each member keeps the `--initial-cluster` of its first start."""

    def __init__(self, trial: Trial, name: str, release: str, further: Sequence[str] = ()) -> None:
        super().__init__(trial, name, 1)
        self.release, self.further = release, further
        self.ports = {member: 3380 + member for member in range(4)}
        self.initial = {0: self.listed([0])}
        self.start_etcd([0])

    def url(self, member: int) -> str:
        return f"http://127.0.0.1:{self.ports[member]}"

    def listed(self, members: Sequence[int]) -> list[str]:
        return ["--initial-cluster", ",".join(f"m{it}={self.url(it)}" for it in members)]

    def initial_flags(self, member: int) -> list[str]:
        return self.initial[member]

    def program(self, *flags: str) -> list[str | Path]:
        return [RELEASES / self.release / "etcd", *self.further, *flags]

    def start_etcd(self, members: Sequence[int], *flags: str) -> None:
        self.start(self.program(*flags), members)
        self.write(members[0])

    def soon(self, member: int, path: str, **request: object) -> dict[str, Any]:
        return dict(self.trial.until(path, 60, partial(self.call, member, path, **request)))

    def write(self, member: int) -> None:
        for _ in range(6):
            key = encode(f"key/{next(self.numbers)}")
            self.acknowledged[key] = self.soon(member, "kv/put", key=key, value=key)["header"]["revision"]

    def stop(self, members: Sequence[int]) -> None:
        for member in members:
            self.trial.kill(self.process(member))

    def add_learner(self, member: int) -> str:
        return str(self.soon(0, "cluster/member/add", peerURLs=[self.url(member)], isLearner=True)["member"]["ID"])

    def promote(self, member: int, member_id: str) -> None:
        self.members = [*self.members, member]
        self.initial[member] = [*self.listed(self.members), "--initial-cluster-state", "existing"]
        self.trial.start(self.process(member), [*self.program(), *self.flags(member)])
        self.soon(0, "cluster/member/promote", ID=member_id)
        self.write(member)

    def grow(self) -> "History":
        """Adds two members as kubeadm does. etcd logs and refuses a second learner in between."""
        first = self.add_learner(1)
        try:
            self.call(0, "cluster/member/add", peerURLs=[self.url(2)], isLearner=True)
        except Failure as failure:
            if "too many learner" not in str(failure):
                raise
        self.promote(1, first)
        self.promote(2, self.add_learner(2))
        return self

    def replace_program(self, release: str) -> "History":
        self.stop(self.members)
        self.release = release
        self.start_etcd(self.members)
        return self

    def upgrade(self, *releases: str) -> "History":
        for release in releases:
            self.replace_program(release)
            for member in self.members:
                self.trial.until("the upgrade", 60, partial(self.has_version, member))
            self.write(self.members[0])
        return self

    def has_version(self, member: int) -> bool:
        return str(self.request(member, "GET", "/version")["etcdcluster"]).startswith(self.release)

    def member_id(self, member: int) -> str:
        return str(self.soon(member, "maintenance/status")["header"]["member_id"])

    def move(self, member: int) -> "History":
        """Gives a member another peer URL."""
        member_id = self.member_id(member)
        self.ports[member] += 10
        self.soon(0, "cluster/member/update", ID=member_id, peerURLs=[self.url(member)])
        self.stop([member])
        self.start_etcd([member])
        return self

    def force(self) -> "History":
        """Continues with member 0 alone."""
        # The flag discards entries whose commit is not in the log yet.
        self.soon(0, "kv/put", key=encode("last"))
        self.stop(self.members)
        self.members = [0]
        self.start_etcd([0], "--force-new-cluster")
        return self

    def restore(self, members: Sequence[int], release: str | None = None) -> "History":
        """Continues with a snapshot, at other peer URLs."""
        file = f"{self.name}.db"
        self.trial.output([RELEASES / "3.7" / "etcdctl", "--endpoints", "127.0.0.1:3370", "snapshot", "save", file])
        self.stop(self.members)
        for member in self.members:
            shutil.rmtree(self.trial.directory / self.process(member))
        self.members, self.release = members, release or self.release
        self.ports = {member: port + 20 for member, port in self.ports.items()}
        for member in members:
            self.initial[member] = self.listed(members)
            self.trial.output([
                RELEASES / self.release / ("etcdctl" if self.release == "3.4" else "etcdutl"), "snapshot", "restore",
                file, "--name", f"m{member}", "--data-dir", self.process(member), *self.initial[member],
                "--initial-advertise-peer-urls", self.url(member)])
        self.start_etcd(members)
        return self

    def migrate(self) -> None:
        """Member 0 lacks the last writes, if the others can acknowledge them."""
        if len(self.members) > 2:
            self.stop([0])
            self.write(1)
            self.stop(self.members[1:])
        else:
            self.stop(self.members)
        self.take_over(self.members)


def refuses_without_snapshots(cluster: History) -> None:
    """The log of a member that has joined a compacted cluster begins with a snapshot."""
    for _ in range(1000):
        # etcd keeps 5,000 entries for members that are behind.
        cluster.write(0)
    cluster.promote(1, cluster.add_learner(1))
    cluster.stop(cluster.members)
    for file in (cluster.trial.directory / cluster.process(1)).glob("member/snap/*.snap"):
        file.rename(file.with_suffix(".broken"))
    said = refusal(cluster.trial, [SERVER, "etcd", *cluster.flags(1)])
    cluster.trial.check(f"{cluster.name} is refused", "cannot be established" in said, said.partition("\n")[0][-60:])
    for file in (cluster.trial.directory / cluster.process(1)).glob("member/snap/*.broken"):
        file.rename(file.with_suffix(".snap"))
    cluster.take_over(cluster.members)


def prints_no_stale_members(cluster: History) -> None:
    """Without the log there is only the database, which lists the member from before the restore too."""
    cluster.restore([0]).stop([0])
    said = refusal(cluster.trial, [SERVER, "etcd", *cluster.flags(0), "--wal-dir", "lost"])
    is_safe = "name the members yourself" in said and "--members" not in said
    cluster.trial.check(f"{cluster.name} gets no import command", is_safe, said[-60:])


CASES: dict[str, tuple[str, Sequence[str], Callable[[History], None]]] = {
    "3.4-grown": ("3.4", SNAPSHOTS, lambda it: it.grow().migrate()),
    "3.4-restored": ("3.4", [], lambda it: it.restore([0]).migrate()),
    "3.4-without-wal": ("3.4", [], prints_no_stale_members),
    # 3.6 lists the member from before the restore, and waits for it before it raises the version of the cluster.
    "3.4-restored-to-3.6": (
        "3.4", SNAPSHOTS, lambda it: it.restore([0, 1, 2]).upgrade("3.5").replace_program("3.6").migrate()),
    "3.5-grown-to-3.6": ("3.5", SNAPSHOTS, lambda it: it.grow().upgrade("3.6").migrate()),
    "3.4-to-3.5-grown": ("3.4", [], lambda it: it.upgrade("3.5").grow().migrate()),
    "3.5-grown-moved": ("3.5", SNAPSHOTS, lambda it: it.grow().move(2).migrate()),
    "3.5-grown-forced": ("3.5", [], lambda it: it.grow().force().migrate()),
    "3.5-restored": ("3.5", [], lambda it: it.restore([0, 1, 2]).migrate()),
    "3.5-without-snap": ("3.5", ["--snapshot-count", "1000"], refuses_without_snapshots),
    "3.5-grown-to-3.7": ("3.5", SNAPSHOTS, lambda it: it.grow().upgrade("3.6", "3.7").migrate()),
    "3.7-grown": ("3.7", SNAPSHOTS, lambda it: it.grow().migrate()),
    "3.7-back-to-3.5-grown": ("3.7", [], lambda it: it.restore([0], "3.5").grow().migrate()),
}


def steps(trial: Trial, _: object) -> None:
    names = [name for name in CASES if re.search(os.environ.get("TESTS", ""), name)]
    if not names:
        raise Failure(f"TESTS matches none of {', '.join(CASES)}")
    for name in names:
        release, flags, case = CASES[name]
        case(History(trial, name, release, flags))


RELEASES = Path(os.environ.get("ETCD_RELEASES", "")).resolve()

if __name__ == "__main__":
    if not all((RELEASES / release / "etcd").exists() for release in ("3.4", "3.5", "3.6", "3.7")):
        sys.exit("ETCD_RELEASES must name the directory that releases.sh has filled; `make etcd-migration` does both")
    run(SERVER, steps, start_store=lambda *_: None)
