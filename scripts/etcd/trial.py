"""Runs a program that is written for etcd on three nodes: namespace, processes, store and results.

With KEEP_DIRECTORY=1 the data and the logs of all processes are kept.
"""

import base64
import http.client
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

POLL_INTERVAL = 0.1
STOP_TIME_MAX = 5
OUTER_NAMESPACE = "RAFT_TRIAL_OUTER_NAMESPACE"


class Failure(Exception):
    """A step did not succeed."""


# What a request to a process raises while that process is down or busy.
FAULTS = (Failure, OSError, http.client.HTTPException, subprocess.TimeoutExpired)


def server_argument():
    """The path of raft-server, which is the only argument."""
    if len(sys.argv) != 2 or not shutil.which(sys.argv[1]):
        sys.exit(f"usage: {sys.argv[0]} PATH_OF_RAFT_SERVER")
    return os.path.abspath(shutil.which(sys.argv[1]))


def find_programs(names, directory, advice):
    """The paths of programs in `directory` or on PATH. Exits with `advice` if one is missing."""
    path = os.pathsep.join(filter(None, [directory, os.environ.get("PATH")]))
    found = {name: shutil.which(name, path=path) for name in names}
    missing = [name for name in names if not found[name]]
    if missing:
        sys.exit(f"missing: {', '.join(missing)}. {advice}")
    return {name: os.path.abspath(found[name]) for name in names}


def run(server, steps, start_store=None):
    """Calls `steps(trial, store)` in a new namespace, ends all processes and exits. The store is a `Store`."""
    enter_namespace()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    trial = Trial()
    try:
        steps(trial, (start_store or Store)(trial, server))
        trial.check_processes()
    except FAULTS as fault:
        trial.check("the run is complete", False, fault)
    finally:
        trial.end()
    print(f"{trial.misses} failed" if trial.misses else "all passed", f"in {trial.age():.0f} s")
    sys.exit(1 if trial.misses else 0)


class Trial:
    """The directory, the processes and the table of results of one run."""

    def __init__(self):
        self.directory = Path(tempfile.mkdtemp(prefix="raft-trial-"))
        self.misses = 0
        self.processes = {}
        # Proxies, credentials and settings of the caller must not reach the programs.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "LC_ALL": "C"}
        self.started = time.monotonic()

    def age(self):
        return time.monotonic() - self.started

    def check(self, rule, holds, detail):
        """Prints a row of the table."""
        self.misses += not holds
        print(f"{'ok' if holds else 'FAILED':<7}{rule:<52} {detail}", flush=True)

    def start(self, name, command, variables=None, **options):
        """Starts a process, which must run until `kill` or the end of the trial."""
        with open(self.directory / f"{name}.log", "ab") as log:
            self.processes[name] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory,
                env=self.environment | (variables or {}), start_new_session=True, **options)

    def kill(self, name):
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def output(self, command, time_max=60):
        """Runs a command to its end, and returns what it printed."""
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=time_max,
            cwd=self.directory, env=self.environment)
        if done.returncode != 0:
            raise Failure(f"{Path(command[0]).name} failed: {done.stderr.strip()}")
        return done.stdout.strip()

    def until(self, what, time_max, probe, interval=POLL_INTERVAL):
        """Returns the first true result of `probe`. A fault counts as a false result."""
        deadline = time.monotonic() + time_max
        while True:
            self.check_processes()
            try:
                if last := probe():
                    return last
            except FAULTS as fault:
                last = fault
            if time.monotonic() > deadline:
                raise Failure(f"waited {time_max} s for {what}; last result: {last}")
            time.sleep(interval)

    def check_processes(self):
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise Failure(f"{name} has ended with status {process.returncode}")

    def end(self):
        """Kills all processes, shows their logs after a miss, and removes the directory."""
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)
        for name in reversed(list(self.processes)):
            self.kill(name)
        kill_processes_in(self.directory)
        for log in sorted(self.directory.glob("*.log")) if self.misses else []:
            lines = log.read_text(errors="replace").splitlines()[-5:]
            print(f"\n{log.name} ends with", *lines, sep="\n    ", file=sys.stderr)
        if os.environ.get("KEEP_DIRECTORY") == "1":
            print(f"data and logs are in {self.directory}", file=sys.stderr)
        else:
            shutil.rmtree(self.directory)


class Store:
    """Three nodes with the settings of `raft-server dev`, used through etcd's JSON API."""

    NODES = (1, 2, 3)

    def __init__(self, trial, server):
        self.trial, self.server = trial, server
        # The nodes are children of this script, so that it decides how long a killed one is down.
        trial.output([server, "dev", "--dir", "store", "--base-port", "2400", "--exit"])
        self.addresses = {}
        for node in self.NODES:
            text = self.config(node).read_text()
            self.addresses[node] = re.search(r'^listen_etcd = "(.*)"', text, re.MULTILINE)[1]
            self.start(node)
        self.await_nodes()

    def config(self, node):
        return self.trial.directory / "store" / f"node-{node}.toml"

    def start(self, node):
        self.trial.start(f"node-{node}", [
            self.server, "serve", "--config", self.config(node), "--exit-with-parent", str(os.getpid())])

    def import_file(self, file, *flags):
        """Starts the nodes again, with new data directories from a snapshot of etcd."""
        for node in self.running():
            self.trial.kill(f"node-{node}")
        for node in self.NODES:
            shutil.rmtree(self.trial.directory / "store" / f"node-{node}")
            self.trial.output([self.server, "import", file, *flags, "--config", self.config(node)])
        for node in self.NODES:
            self.start(node)

    def running(self):
        return [node for node in self.NODES if f"node-{node}" in self.trial.processes]

    def await_nodes(self):
        """Waits until every node serves linearizable reads, and lists the URLs of all."""
        def serves(node):
            self.call("kv/range", {"key": encode("-")}, node)
            members = self.call("cluster/member/list", {}, node)["members"]
            return all(member.get("clientURLs") for member in members)

        self.trial.until("all nodes", 30, lambda: all(map(serves, self.running())))

    def leader(self):
        def leads(node):
            status = self.call("maintenance/status", {}, node)
            return status.get("leader") == status["header"]["member_id"]

        return self.trial.until("a leader", 10, lambda: next(filter(leads, self.running()), None))

    def kill_leader(self):
        """Kills the leader. Returns its id, and the seconds until the others accept a write."""
        leader = self.leader()
        killed = time.monotonic()
        self.trial.kill(f"node-{leader}")
        self.trial.until("a write", 30, lambda: self.call("kv/put", {"key": encode("failover")}))
        return leader, time.monotonic() - killed

    def get(self, key):
        """A key with its value as text and its revisions, or None."""
        for found in self.call("kv/range", {"key": encode(key)}).get("kvs", []):
            return {**found, "value": base64.b64decode(found.get("value", "")).decode()}
        return None

    def apiserver_flags(self):
        return ["--etcd-servers=" + ",".join(f"http://{it}" for it in self.addresses.values())]

    def connect(self, address):
        return http.client.HTTPConnection(address, timeout=10)

    def call(self, path, request, node=None):
        connection = self.connect(self.addresses[node or self.running()[0]])
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(request))
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()
        if response.status != 200:
            raise Failure(f"{path}: {response.status} {text}")
        return json.loads(text)


def kill_processes_in(directory):
    """Kills the descendants that work in a directory. Those of PostgreSQL leave their parent."""
    deadline = time.monotonic() + STOP_TIME_MAX
    while (pids := processes_in(directory)) and time.monotonic() < deadline:
        for pid in pids:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        time.sleep(POLL_INTERVAL)


def processes_in(directory):
    """The processes of this network namespace that work in or below a directory."""
    namespace, directory, pids = os.readlink("/proc/self/ns/net"), directory.resolve(), []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if (os.readlink(process / "ns/net") == namespace
                    and Path(os.readlink(process / "cwd")).is_relative_to(directory)):
                pids.append(int(process.name))
        except OSError:
            pass  # It has ended, or belongs to another user.
    return [pid for pid in pids if pid != os.getpid()]


def enter_namespace():
    """Replaces this process by one that has a loopback interface of its own, and no other."""
    tools = find_programs(["unshare", "ip"], "/usr/sbin", "Debian has them in util-linux and iproute2.")
    namespace = os.readlink("/proc/self/ns/net")
    if os.environ.get(OUTER_NAMESPACE, namespace) != namespace:
        subprocess.run([tools["ip"], "link", "set", "lo", "up"], check=True)
        return
    # The shared memory of a killed PostgreSQL is freed with the IPC namespace.
    unshare = [tools["unshare"], "--net", "--ipc"]
    if os.geteuid() != 0:
        unshare += ["--map-current-user", "--keep-caps"]
    if subprocess.run([*unshare, "true"]).returncode != 0:
        sys.exit("cannot create a network namespace: run as root, or allow user namespaces")
    os.environ[OUTER_NAMESPACE] = namespace
    os.execv(unshare[0], [*unshare, sys.executable, *sys.argv])


def encode(text):
    return base64.b64encode(text.encode()).decode()
