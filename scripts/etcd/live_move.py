#!/usr/bin/env python3
"""Moves a control plane of Kubernetes from etcd to three nodes while clients write, as the manual says.

usage: live_move.py PATH_OF_RAFT_SERVER

Kubernetes is taken from KUBERNETES_BIN or from PATH; etcd, etcdctl and nft from PATH. kube-apiserver is not restarted:
the address that it uses moves, as that of a load balancer would.
"""

import json
import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import pairwise

sys.dont_write_bytecode = True
import migration
from kubernetes import (
    KINDS,
    WRITERS,
    Collection,
    ControlPlane,
    await_pods,
    check_hashes,
    check_watch,
    find_kubernetes,
)
from trial import Store, Trial, find_programs, run

SOURCE = f"http://{migration.ETCD}"
PODS = 5
PAUSE_SECONDS_MAX = 10
# A writer updates an object after it has created so many more, and deletes it after twice as many.
STAGGER = 10


class Source:
    """One member of etcd."""

    def __init__(self, trial: Trial) -> None:
        migration.start_etcd(trial, "source.etcd")
        trial.until("etcd", 30, migration.Client(migration.ETCD).revision)

    def apiserver_flags(self) -> list[str]:
        # The last of two flags counts. The history must last until the new cluster has caught up.
        return [f"--etcd-servers={SOURCE}", "--etcd-compaction-interval=30s"]


class Writers:
    """Creates, updates and deletes all objects, slowly until `finish`. Each kind of change happens during the move."""

    def __init__(self, collections: list[Collection]) -> None:
        self.collections = collections
        self.has_moved = threading.Event()
        self.completed: list[float] = []
        self.pool = ThreadPoolExecutor(WRITERS)
        self.work: list[Future[None]] = [self.pool.submit(self.write, number) for number in range(WRITERS)]

    def write(self, number: int) -> None:
        objects = [(it, name) for name in self.collections[0].names[number::WRITERS] for it in self.collections]
        changes = (Collection.create, Collection.update, Collection.delete)
        turns = [(place + kind * STAGGER, kind, place) for place in range(len(objects)) for kind in range(len(changes))]
        for _, kind, place in sorted(turns):
            changes[kind](*objects[place])
            self.completed.append(time.monotonic())
            # The pace lets the objects last for the whole move.
            self.has_moved.wait(0.1)

    def finish(self) -> None:
        self.has_moved.set()
        for outcome in self.work:
            outcome.result()


def follow(trial: Trial, store: Store) -> list[str]:
    """Steps 1 and 2 of the manual. Returns the flags that name both sides."""
    trial.output([migration.PROGRAMS["etcdctl"], "--endpoints", SOURCE, "snapshot", "save", "etcd.db"])
    store.import_file("etcd.db", "--follow")
    sides = ["--from", SOURCE, "--to", ",".join(f"http://{it}" for it in store.addresses.values())]
    trial.start("follow", [store.server, "import", "--follow", *sides, "--output", "json"])

    def reports() -> list[dict[str, float]]:
        lines = (trial.directory / "follow.log").read_text().splitlines(keepends=True)
        return [json.loads(line) for line in lines if line.startswith("{") and line.endswith("\n")]

    trial.until("a comparison", 60, lambda: any(it.get("compared_revision") for it in reports()))
    leader = store.leader()
    trial.kill(f"node-{leader}")
    before = reports()[-1]["source_revision"]
    store.start(leader)
    trial.until("the new cluster to catch up", 60, lambda: reports()[-1]["revision"] > before + 200)
    trial.check("the new cluster follows, also over a failover", True, reports()[-1])
    return sides


def cut_over(trial: Trial, store: Store, sides: list[str]) -> None:
    """Steps 3 and 4."""
    follower = trial.processes.pop("follow")
    started = time.monotonic()
    trial.output([store.server, "import", "--finish", *sides])
    finished = time.monotonic() - started
    port = migration.ETCD.split(":")[1]
    trial.output([PROGRAMS["nft"], ("table ip move { chain output { type nat hook output priority -100; "
                                   f"tcp dport {port} dnat to {store.addresses[1]}; }}; }}")])
    trial.kill("etcd")
    trial.check("the cut-over ends the command that follows", follower.wait(30) == 0, f"it took {finished:.2f} s")


def steps(trial: Trial, store: Store) -> None:
    print(trial.output([migration.PROGRAMS["etcd"], "--version"]).splitlines()[0], flush=True)
    api = ControlPlane(trial, Source(trial), PROGRAMS)
    api.kubectl("create", "deployment", "web", "--image=none", f"--replicas={PODS}")
    await_pods(trial, api, "a deployment gets its pods from etcd", PODS)
    pods = api.names("pods")
    api.kubectl("create", "namespace", "load")
    collections = [Collection(api, kind) for kind in KINDS]
    writers = Writers(collections)
    try:
        trial.until("writes", 60, lambda: len(writers.completed) > 200)
        sides = follow(trial, store)
        before = len(writers.completed)
        cut_over(trial, store, sides)
        after = len(writers.completed) + 200
        trial.until("writes after the cut-over", 60, lambda: len(writers.completed) > after)
    finally:
        writers.finish()
    pause = max(later - earlier for earlier, later in pairwise(sorted(writers.completed)[before - 1:after]))
    trial.check(f"writes pause for at most {PAUSE_SECONDS_MAX} s", pause <= PAUSE_SECONDS_MAX,
                f"{pause:.2f} s, after {before} of {len(writers.completed)} writes")
    for collection in collections:
        check_watch(trial, collection)
    api.kubectl("scale", "deployment", "web", f"--replicas={2 * PODS}")
    await_pods(trial, api, "the deployment is scaled after the move", 2 * PODS)
    trial.check("its pods from before are still there", pods <= api.names("pods"), f"{len(pods)} pods")
    check_hashes(trial, store)


if __name__ == "__main__":
    PROGRAMS = find_kubernetes() | find_programs(["nft"], "/usr/sbin", "Debian has it in nftables.")
    run(migration.SERVER, steps)
