#!/usr/bin/env python3
"""Runs Patroni 3.0 with PostgreSQL 15 on three nodes; kills their leader, and then the primary.

usage: patroni.py PATH_OF_RAFT_SERVER

PostgreSQL is taken from POSTGRESQL_BIN, or from where Debian installs it, or from PATH.
"""

import json
import os
import pwd
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
from trial import FAULTS, find_programs, kill_processes_in, run, server_argument

PORTS = {"first": 5441, "second": 5442, "third": 5443}
PRIMARY_KEY = "/service/trial/leader"
STORE_FAILOVERS = 2
# Times are in seconds. Patroni requires LOOP_INTERVAL + 2 * RETRY_TIME_MAX <= TIME_TO_LIVE.
TIME_TO_LIVE = 12
LOOP_INTERVAL = 2
RETRY_TIME_MAX = 5
# A new leader gives each lease its full time again. One that is not renewed ends within this time.
OBSERVATION_TIME = TIME_TO_LIVE + 5
REPLACEMENT_TIME_MAX = TIME_TO_LIVE + 10


def main():
    server = server_argument()
    programs = find_programs(
        ["patroni", "postgres", "psql"], os.environ.get("POSTGRESQL_BIN", "/usr/lib/postgresql/15/bin"),
        "On Debian: sudo apt-get install patroni python3-etcd postgresql-15")
    run(server, lambda trial, store: steps(trial, store, programs))


def steps(trial, store, programs):
    databases = Databases(trial, store, programs)
    primary = trial.until("a primary", 90, databases.primary, interval=0.5)
    versions = [trial.output([programs["patroni"], "--version"]),
                "PostgreSQL " + databases.query(primary, "show server_version").split()[0]]
    trial.check("one of three members is elected as primary", True, ", ".join([primary, *versions]))
    databases.query(primary, "create table notes (note text)")
    databases.replicate(primary, "before")
    trial.check("the others replicate a row", True, f"after {trial.age():.0f} s")

    for _ in range(STORE_FAILOVERS):
        check_store_failover(trial, store, databases, primary)

    successor = check_replacement(trial, databases, primary)
    rows = databases.count(successor, "before")
    trial.check("the row survives", rows == 1, f"{rows} row at {successor}")
    databases.start(primary)
    databases.replicate(successor, "after")
    trial.check("the killed member returns as a replica", databases.primary() == successor,
                f"{primary} has a row that {successor} wrote")


def check_store_failover(trial, store, databases, primary):
    """Writes to the primary for longer than its lease lasts, while the killed node stays down."""
    def tenure():
        # A demotion restarts PostgreSQL, and an expired lease deletes the key.
        checkpointer = "select backend_start from pg_stat_activity where backend_type = 'checkpointer'"
        return store.get(PRIMARY_KEY), databases.query(primary, checkpointer)

    before = tenure()
    leader, failover = store.kill_leader()
    deadline, writes, failed = time.monotonic() + OBSERVATION_TIME, 0, 0
    while time.monotonic() < deadline:
        writes += 1
        try:
            databases.query(primary, "insert into notes values ('meanwhile')")
        except FAULTS:
            failed += 1
        time.sleep(0.25)
    kept = tenure() == before and databases.primary() == primary
    trial.check("the store's leader is killed; the primary stays", kept and not failed,
                f"node {leader} is replaced in {failover:.2f} s; {failed} of {writes} inserts fail "
                f"in {OBSERVATION_TIME} s" + ("" if kept else "; it has lost its key or was restarted"))
    store.start(leader)
    store.await_nodes()


def check_replacement(trial, databases, primary):
    killed = time.monotonic()
    databases.kill(primary)
    successor = trial.until("a new primary", 60, databases.primary, interval=0.5)
    duration = time.monotonic() - killed
    # Patroni renews its lease at least in every second round. An earlier end would be unsafe.
    duration_min = TIME_TO_LIVE - 2 * LOOP_INTERVAL
    trial.check(f"a killed primary is replaced in {duration_min} to {REPLACEMENT_TIME_MAX} s",
                duration_min <= duration <= REPLACEMENT_TIME_MAX,
                f"by {successor} in {duration:.1f} s; its lease lasts {TIME_TO_LIVE} s")
    return successor


class Databases:
    """Three members, each a Patroni with its PostgreSQL."""

    def __init__(self, trial, store, programs):
        self.trial, self.store, self.programs = trial, store, programs
        self.account = {}
        if os.geteuid() == 0:
            # PostgreSQL refuses to run as root.
            user = pwd.getpwnam("nobody")
            self.account = {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
            trial.directory.chmod(0o711)
        for member in PORTS:
            directory = trial.directory / member
            directory.mkdir(mode=0o700)
            config = directory / "patroni.yml"
            config.write_text(json.dumps(self.config(member, directory)))
            for path in (directory, config) if self.account else ():
                os.chown(path, self.account["user"], self.account["group"])
            self.start(member)

    def config(self, member, directory):
        address, rest_address = (f"127.0.0.1:{PORTS[member] + offset}" for offset in (0, 1000))
        return {
            "scope": "trial", "name": member,
            "etcd3": {"hosts": list(self.store.addresses.values())},
            "restapi": {"listen": rest_address, "connect_address": rest_address},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"ttl": TIME_TO_LIVE, "loop_wait": LOOP_INTERVAL, "retry_timeout": RETRY_TIME_MAX,
                        "postgresql": {"use_pg_rewind": True}},
                "initdb": ["data-checksums", "no-sync"],
            },
            "postgresql": {
                "listen": address, "connect_address": address,
                "bin_dir": str(Path(self.programs["postgres"]).parent),
                "data_dir": str(directory / "data"), "pgpass": str(directory / "pgpass"),
                "authentication": {"superuser": {"username": "postgres"},
                                   "replication": {"username": "replicator"}},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "basebackup": {"checkpoint": "fast"},
                # Only processes are killed, so nothing needs a flush. With mmap they leave no files
                # outside of the directory.
                "parameters": {"unix_socket_directories": "", "shared_buffers": "16MB", "fsync": "off",
                               "dynamic_shared_memory_type": "mmap"},
            },
        }

    def start(self, member):
        config = self.trial.directory / member / "patroni.yml"
        self.trial.start(member, [self.programs["patroni"], config], **self.account)

    def kill(self, member):
        """Kills Patroni and PostgreSQL, so that neither releases the key of the primary."""
        self.trial.kill(member)
        kill_processes_in(self.trial.directory / member)

    def primary(self):
        """The member that the store names, if it is the only one that accepts writes."""
        key = self.store.get(PRIMARY_KEY)
        writable = [member for member in PORTS if self.is_writable(member)]
        return key["value"] if key and writable == [key["value"]] else None

    def is_writable(self, member):
        try:
            return self.query(member, "select pg_is_in_recovery()") == "f"
        except FAULTS:
            return False

    def replicate(self, primary, note):
        """Writes a row, and waits until all members have it and both replicas are streaming."""
        def is_replicated():
            streams = "select count(*) from pg_stat_replication where state = 'streaming'"
            return (all(self.count(member, note) == 1 for member in PORTS)
                    and self.query(primary, streams) == "2")

        self.query(primary, f"insert into notes values ('{note}')")
        self.trial.until("two replicas", 90, is_replicated, interval=0.5)

    def count(self, member, note):
        return int(self.query(member, f"select count(*) from notes where note = '{note}'"))

    def query(self, member, statement):
        return self.trial.output([
            self.programs["psql"], "--no-psqlrc", "--tuples-only", "--no-align", "--host=127.0.0.1",
            f"--port={PORTS[member]}", "--username=postgres", "--command", statement], time_max=10)


if __name__ == "__main__":
    main()
