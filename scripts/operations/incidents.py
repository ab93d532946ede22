#!/usr/bin/env python3
"""Provokes incidents on three machines under load, and checks what the replay of each says. Needs root.

usage: incidents.py PATH_OF_RAFT_SERVER PATH_OF_RAFT_TESTKIT DIRECTORY

The recording of each incident, its table, its page and its diagram are written to DIRECTORY.
"""

import base64
import json
import os
import re
import shutil
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path

from machines import DATA, Cluster, Machine, fetch, run
from trial import FAULTS, Trial  # type: ignore[import-not-found]  # machines puts it on the path

KEY, VALUE = b"confidential-key", b"private-value-of-a-customer"
SETTINGS = 'listen_etcd = "0.0.0.0:2379"\netcd_security = "plain"\n'

# Begins a fault at a machine, and returns what ends it.
Fault = Callable[[Machine], Callable[[], object]]


def kill(machine: Machine) -> Callable[[], object]:
    machine.crash()
    return lambda: machine.shell("systemctl start raft-server")


def stall_disk(machine: Machine) -> Callable[[], object]:
    machine.delay_syncs(600_000)
    return machine.end_delay


def cut_outgoing(machine: Machine) -> Callable[[], object]:
    machine.shell("""nft add table inet cut
        nft add chain inet cut out '{ type filter hook postrouting priority 0; }'
        nft add rule inet cut out ip daddr '{ 10.0.0.2, 10.0.0.3 }' drop""")
    return lambda: machine.shell("nft delete table inet cut")


def pause(machine: Machine) -> Callable[[], object]:
    process = machine.pid()
    os.kill(process, signal.SIGSTOP)
    return lambda: os.kill(process, signal.SIGCONT)


INCIDENTS: dict[str, tuple[Fault, str]] = {
    "killed": (kill, r"node 1 ended abruptly: .* its process was killed or crashed"),
    "stalled": (stall_disk, r"node 1's disk had been syncing for [\d.]+ s, so it stepped down"),
    "cut": (cut_outgoing, r"the link from node 1 to node [23] failed in that direction only"),
    "paused": (pause, r"node 1 did not run for [\d.]+ s: its process or its machine was paused"),
}


def write(machine: Machine) -> None:
    body = json.dumps({"key": base64.b64encode(KEY).decode(), "value": base64.b64encode(VALUE).decode()})
    while not threading.Event().wait(0.02):
        try:
            fetch(f"http://{machine.address}:2379/v3/kv/put", body.encode())
        except FAULTS:
            pass  # The faults make writes fail.


def await_file(trial: Trial, machine: Machine, term: int) -> None:
    page = f"http://{machine.address}:8080/recordings/{term}"
    trial.until(f"a file in {page}", 30, lambda: f"{DATA}/recordings/" in fetch(page))


def provoke(trial: Trial, cluster: Cluster, name: str) -> Path:
    """Returns the recording of the election that the fault causes."""
    fault, cause = INCIDENTS[name]
    cluster.lead(1)
    first, second = cluster.nodes[1], cluster.nodes[2]
    before = first.status()["log"]["commit_index"]
    trial.until("writes", 30, lambda: first.status()["log"]["commit_index"] > before + 100)
    end = fault(first)
    trial.until("another leader", 60, lambda: second.status()["leader"] in (2, 3))
    term = second.status()["term"]
    end()
    cluster.await_ready()
    for machine in cluster.nodes.values():
        await_file(trial, machine, term)
    cluster.operator.shell(f"raft-server record save {name}.recording --term {term}")
    file = Path(shutil.copy(cluster.operator.home / f"{name}.recording", DIRECTORY))
    replay = [TESTKIT, "replay", str(file), "--term", str(term)]
    for form in ("html", "svg", "term"):
        report = trial.output([*replay, "--to", form, "--out", str(file.with_suffix(f".{form}"))])
    answer = report.split("\n\n")[0].replace("\n", " ")
    trial.check(f"{name}: the first paragraph has the cause", bool(re.search(cause, answer)), answer)
    return file


def steps(trial: Trial) -> None:
    cluster = Cluster(trial, SERVER, settings=SETTINGS)
    for node in (1, 2):
        threading.Thread(target=write, args=(cluster.nodes[node],), daemon=True).start()
    files = [provoke(trial, cluster, name) for name in INCIDENTS]
    for machine in cluster.nodes.values():
        files += Path(f"/proc/{machine.holder}/root{DATA}/recordings").glob("*.recording")
    found = [file.name for file in files if KEY[:8] in file.read_bytes() or VALUE[:8] in file.read_bytes()]
    trial.check("no file has a key or a value", not found, found or f"{len(files)} files")
    report = trial.output([TESTKIT, "replay", *map(str, files), "--out", str(DIRECTORY / "all.term")])
    verdict = [line for line in report.splitlines() if "steps replayed: 0 differences, 0 violated" in line]
    trial.check("all files replay", bool(verdict), verdict or report)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    SERVER, TESTKIT, DIRECTORY = os.path.abspath(sys.argv[1]), os.path.abspath(sys.argv[2]), Path(sys.argv[3]).resolve()
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    run(["nft"], steps)
