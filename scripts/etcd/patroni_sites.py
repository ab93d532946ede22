#!/usr/bin/env python3
"""Runs Patroni at two sites, each with one member under etcd's flags, and a witness; loses each site.

usage: patroni_sites.py PATH_OF_RAFT_SERVER

PostgreSQL is taken from POSTGRESQL_BIN, or from where Debian installs it, or from PATH.
"""

import os
import sys
import time

sys.dont_write_bytecode = True
from patroni import OBSERVATION_TIME, PORTS, PRIMARY_KEY, Databases
from trial import FAULTS, Store, Trial, encode, find_programs, run, server_argument

WITNESS = 3


class Sites(Store):
    """Two full members and a witness. Only the full members have client URLs."""

    def __init__(self, trial: Trial, server: str) -> None:
        self.trial, self.server = trial, server
        self.addresses = {node: f"127.0.0.{node}:2379" for node in self.NODES if node != WITNESS}
        for node in self.NODES:
            self.start(node)
        self.await_nodes()

    def start(self, node: int) -> None:
        def peer_url(member: int) -> str:
            return f"http://{'witness@' if member == WITNESS else ''}127.0.0.{member}:2380"

        self.trial.start(f"node-{node}", [
            self.server, "etcd", f"--name=m{node}", f"--listen-peer-urls=http://127.0.0.{node}:2380",
            f"--initial-advertise-peer-urls={peer_url(node)}", f"--listen-client-urls=http://127.0.0.{node}:2379",
            f"--advertise-client-urls=http://127.0.0.{node}:2379",
            "--initial-cluster=" + ",".join(f"m{it}={peer_url(it)}" for it in self.NODES)])

    def running(self) -> list[int]:
        return [node for node in self.addresses if f"node-{node}" in self.trial.processes]

    def await_nodes(self) -> None:
        def serve() -> bool:
            return all(self.call("kv/range", {"key": encode("-")}, node) for node in self.running())

        self.trial.until("both full members", 30, serve)


def main() -> None:
    programs = find_programs(
        ["patroni", "postgres", "psql"], os.environ.get("POSTGRESQL_BIN", "/usr/lib/postgresql/15/bin"),
        "On Debian: sudo apt-get install patroni python3-etcd postgresql-15")
    run(server_argument(), lambda trial, store: steps(trial, store, Databases(trial, store, programs)), Sites)


def steps(trial: Trial, store: Sites, databases: Databases) -> None:
    primary = trial.until("a primary", 90, databases.primary, interval=0.5)
    databases.query(primary, "create table notes (note text)")
    databases.replicate(primary, "before")
    replicas = [member for member in PORTS if member != primary]

    # Each lost site has the leader of the store, which is the harder case.
    tenure = store.get(PRIMARY_KEY)
    for replica in replicas:
        databases.kill(replica)
    lost, _ = store.kill_leader()
    failed = failed_inserts(databases, primary)
    trial.check("the site of the replicas is lost; the primary stays",
                not failed and store.get(PRIMARY_KEY) == tenure, f"{failed} inserts fail in {OBSERVATION_TIME} s")
    store.start(lost)
    store.await_nodes()
    for replica in replicas:
        databases.start(replica)
    databases.replicate(primary, "between")

    killed = time.monotonic()
    databases.kill(primary)
    store.kill_leader()
    successor = trial.until("a new primary", 60, databases.primary, interval=0.5)
    trial.check("the site of the primary is lost; a replica follows", databases.count(successor, "between") == 1,
                f"{successor} after {time.monotonic() - killed:.1f} s")


def failed_inserts(databases: Databases, primary: str) -> int:
    """Writes to the primary for longer than its lease lasts."""
    deadline, failed = time.monotonic() + OBSERVATION_TIME, 0
    while time.monotonic() < deadline:
        try:
            databases.query(primary, "insert into notes values ('meanwhile')")
        except FAULTS:
            failed += 1
        time.sleep(0.25)
    return failed


if __name__ == "__main__":
    main()
