#!/usr/bin/env python3
"""Provokes the fault of each runbook, and runs its commands in docs/operating as they are written.

usage: runbooks.py PATH_OF_RAFT_SERVER PATH_OF_LAST_RELEASE [RUNBOOK...]

A block of commands begins with a comment that names its machines. With KEEP_DIRECTORY=1,
transcript.log has every command and its output.
"""

import json
import os
import re
import sys
import textwrap
import threading

sys.dont_write_bytecode = True
from machines import DATA, DISK_MIB, FAULTS, MIB, REPOSITORY, Cluster, Failure, Machine, run

PAGES = ("runbooks.md", "upgrades.md")
KEYS = 20
EXAMPLE_REVISION = " 1000"
EXAMPLE_INCARNATION = " 243812345678"
ETCD_PORT = 'listen_etcd = "127.0.0.1:2379"\netcd_security = "plain"\n'


def read_page():
    """The blocks of commands of each runbook, with their machines. A section that names no machine is no runbook."""
    page = {}
    texts = [(REPOSITORY / "docs" / "operating" / name).read_text() for name in PAGES]
    for section in [section for text in texts for section in text.split("\n## ")[1:]]:
        title = section.splitlines()[0]
        blocks = [textwrap.dedent(block) for block in re.findall(r"```sh\n(.*?) *```", section, re.DOTALL)]
        if any(block.startswith("# on ") for block in blocks):
            page[title] = [block.split("\n", 1) for block in blocks]
    return page


class Runbook:
    """A cluster with some keys, and the blocks of the page that have not been run on it."""

    def __init__(self, trial, titles, old_program, settings):
        self.trial, self.title = trial, ", ".join(titles)
        self.blocks = [block for title in titles for block in PAGE[title]]
        self.cluster = Cluster(trial, SERVER, settings=settings, old_program=old_program)
        self.operator, self.nodes = self.cluster.operator, self.cluster.nodes
        self.written = {f"kept/{number}": os.urandom(8).hex() for number in range(KEYS)}
        self.operator.shell("\n".join(f"raft-server put {key} {value}" for key, value in self.written.items()))
        self.cluster.lead(1)

    def step(self, example=None, value=None, without=""):
        """Runs the next block on each of its machines but the nodes in `without`, and returns what it printed."""
        place, commands = self.blocks.pop(0)
        if example:
            if example not in commands:
                raise Failure(f"`{commands}` lacks the example{example}")
            commands = commands.replace(example, f" {value}")
        if place == "# on your machine":
            return self.operator.shell(commands)
        if not re.fullmatch(r"# on nodes? \d(, \d)*( and \d)?", place):
            raise Failure(f"a block begins with `{place}`, which names no machine")
        return "".join(self.nodes[int(node)].shell(commands) for node in re.findall(r"\d", place)
                       if node not in without)

    def steps(self, count):
        return "".join(self.step() for _ in range(count))

    def shows(self, what, text, pattern):
        found = re.search(f".*{pattern}.*", text)
        self.trial.check(f"{self.title}: {what}", bool(found), " ".join(found[0].split())[-110:] if found else text)

    def finish(self):
        """Checks what holds after every runbook."""
        if self.blocks:
            raise Failure(f"{self.title}: not run: {self.blocks}")
        self.cluster.await_ready()
        self.trial.until("a write", 120, lambda: self.operator.shell("raft-server put after runbook"), 1)

        def is_healthy():
            rows = json.loads(self.operator.shell("raft-server status --output json"))
            if any(row.get("problem") or "node" not in row for row in rows):
                raise Failure(rows)
            return sorted(row["node"] for row in rows) == sorted(self.nodes)
        self.trial.until("a status without problems", 120, is_healthy, 1)
        for node, machine in self.nodes.items():
            voters = machine.status()["membership"]["voters"]
            if voters != sorted(self.nodes):
                raise Failure(f"{self.title}: node {node} has the voters {voters}")
            # A serializable read shows the data of this very node.
            read = f"raft-server range --prefix kept/ --serializable --output json --endpoints {machine.address}:7001"
            self.trial.until(f"all keys at node {node}", 30, lambda: self.written == {
                entry["key"]: entry["value"] for entry in json.loads(self.operator.shell(read))["kvs"]})
        self.trial.check(f"{self.title}: over", True, f"voters {voters}, each with all {len(self.written)} keys")


class Writer:
    """A client that writes during planned work. None of its writes may fail or be lost."""

    def __init__(self, book):
        self.book, self.fault, self.ended = book, None, threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        while not self.ended.wait(0.2) and not self.fault:
            number = len(self.book.written)
            try:
                self.book.operator.shell(f"raft-server put kept/{number} {number} --timeout 20")
                self.book.written[f"kept/{number}"] = str(number)
            except FAULTS as fault:
                self.fault = fault

    def end(self):
        self.ended.set()
        self.thread.join()
        self.book.trial.check(f"{self.book.title}: no write fails meanwhile", not self.fault,
                              self.fault or f"{len(self.book.written) - KEYS} writes")


def node_down(book):
    book.nodes[3].crash()
    book.shows("status names the node", book.step(), r"10\.0\.0\.3:7001")
    book.steps(2)


def full_disk(book):
    book.nodes[1].leave_free(512 + 400)
    book.nodes[3].leave_free(100)
    refusal = book.operator.shell("""
        head -c 1000000 /dev/urandom >value
        for number in $(seq 1000); do
            raft-server put old/$number --endpoints 10.0.0.1:7001 <value 2>&1 >/dev/null || break
        done""")
    book.shows("the leader refuses writes", refusal, "space")
    book.shows("a follower has stopped", book.nodes[3].journal.read_text(), "status=74")
    book.step()
    book.nodes[3].leave_free(DISK_MIB)
    book.step()
    revision = max(re.findall(r"(?:leader|follower) +(?:\d+ +){2}\S+ +(?:\d+ +){2}(\d+)", book.step()), key=int)
    # The leader keeps the entries that a follower lacks.
    last = book.nodes[1].status()["log"]["last_index"]
    book.trial.until("node 3 to catch up", 60, lambda: book.nodes[3].status()["log"]["applied_index"] >= last)
    book.step(EXAMPLE_REVISION, revision)
    # A flush alone may bring the leader above its reserve. Of the 400 MiB, the keys took about 230, and the log
    # may keep a file of 128.
    book.trial.until("the space of the deleted keys", 120,
                     lambda: book.nodes[1].status()["space"]["free_bytes"] > (512 + 250) * MIB, 1)


def lost_disk(book):
    book.nodes[2].crash()
    book.nodes[2].shell(f"rm -r {DATA}/log")
    book.nodes[2].refusal("systemctl start raft-server")
    book.shows("the node does not start", book.nodes[2].journal.read_text(), "status=74")
    book.shows("no other node may be stopped", book.operator.shell("raft-server may-stop 3 || echo code $?"), "code 3")
    book.step()
    book.step(EXAMPLE_INCARNATION, book.steps(2).strip())


def corrupt_store(book):
    book.nodes[2].damage_store()
    book.trial.until("the alarm", 60, lambda: "CORRUPT" in book.operator.shell("raft-server status || true"), 1)
    book.shows("the list names the member", book.step(), "memberID:2 alarm:CORRUPT")
    book.blocks.append(book.blocks.pop(0))
    book.steps(2)
    book.step(EXAMPLE_INCARNATION, book.step().strip())
    book.step()


def lost_quorum(book):
    for node in (2, 3):
        book.nodes[node].crash()
        book.nodes[node].new_disk()
    book.trial.until("no leader", 30, lambda: book.nodes[1].status()["leader"] is None)
    book.shows("status exits with code 4", book.operator.shell("raft-server status || echo code $?"), "code 4")
    book.steps(5)


def expired_certificate(book):
    for node in book.nodes:
        book.cluster.expire(node, 20)
        text = book.nodes[node].shell("cat /etc/raft-server/node.pem")
        (book.operator.home / f"node-{node}" / "node.pem").write_text(text)
    (book.operator.home / "admin/client.pem").write_text(book.cluster.reissue("admin/client.pem", -1))
    # A connection lasts as long as the certificate with which it was opened.
    for machine in book.nodes.values():
        machine.shell("systemctl restart raft-server")
    book.cluster.await_ready()
    book.trial.until("the expiry", 90, lambda: not any(one.status()["leader"] for one in book.nodes.values()))
    book.shows("clients fail", book.operator.refusal("raft-server get kept/0"), "expired")
    book.nodes[3].crash()
    book.nodes[3].refusal("systemctl start raft-server")
    book.shows("the page finds it", book.step(), "expired")
    book.steps(2)


def slow_node(book):
    book.nodes[1].delay_syncs(800)
    writer = Writer(book)
    book.trial.until("some writes", 60, lambda: len(book.written) > KEYS + 3)
    seconds = [float(found) for found in re.findall(r"seconds_sum (\S+)", book.steps(2))]
    book.trial.check(f"{book.title}: the syncs of node 1 stand out", seconds[0] > 2 * max(seconds[1:]), seconds)
    book.step()
    book.trial.until("another leader", 90, lambda: book.nodes[2].status()["leader"] in (2, 3))
    book.step()
    book.nodes[1].end_delay()
    book.step()
    writer.end()
    book.trial.until("one line for each node", 60,
                     lambda: len(book.operator.shell("raft-server explain").splitlines()) == 3)


def moving(book):
    writer = Writer(book)
    book.nodes[4] = Machine(book.trial, 4, SERVER)
    book.steps(5)
    writer.end()
    book.nodes.pop(1).remove()


def upgrade(book):
    def check_programs(what, *programs):
        same = [machine.shell(f"cmp -s /proc/{machine.pid()}/exe {program}; echo $?")
                for machine, program in zip(book.nodes.values(), programs)]
        book.trial.check(f"{book.title}: {what}", same == ["0\n"] * 3, "")

    check_programs("the last release runs", OLD_SERVER, OLD_SERVER, OLD_SERVER)
    for machine in book.nodes.values():
        machine.shell(f"install {SERVER} raft-server.new")
    writer = Writer(book)
    book.step()
    restart = book.blocks[0]
    book.step(without="3")
    check_programs("two nodes are upgraded", SERVER, SERVER, OLD_SERVER)
    book.step()
    check_programs("both are rolled back", OLD_SERVER, OLD_SERVER, OLD_SERVER)
    book.blocks.append(restart)
    book.step()
    writer.end()
    check_programs("this release runs", SERVER, SERVER, SERVER)


def sizing(book):
    book.shows("the use of a node is shown", book.steps(3), "process_resident_memory_bytes")


RUNBOOKS = {
    node_down: ["Node down"], full_disk: ["Full disk"], lost_disk: ["Lost disk"], lost_quorum: ["Lost quorum"],
    expired_certificate: ["Expired certificate"], slow_node: ["Slow node"], moving: ["Moving to other machines"],
    upgrade: ["Upgrade", "Downgrade"], sizing: ["Sizing"], corrupt_store: ["Corrupt store", "Lost disk"],
}


def steps(trial):
    untested = set(PAGE) - {title for titles in RUNBOOKS.values() for title in titles}
    trial.check("every runbook of the page has a test", not untested, untested or len(PAGE))
    for carry_out, titles in RUNBOOKS.items():
        if not CHOSEN or carry_out.__name__ in CHOSEN:
            settings = ETCD_PORT if carry_out is corrupt_store else ""
            book = Runbook(trial, titles, OLD_SERVER if carry_out is upgrade else None, settings)
            carry_out(book)
            book.finish()
            book.cluster.remove()


if __name__ == "__main__":
    names = [carry_out.__name__ for carry_out in RUNBOOKS]
    if len(sys.argv) < 3 or not all(map(os.path.isfile, sys.argv[1:3])) or not set(sys.argv[3:]) <= set(names):
        sys.exit(f"usage: {sys.argv[0]} PATH_OF_RAFT_SERVER PATH_OF_LAST_RELEASE [{'|'.join(names)}]...")
    SERVER, OLD_SERVER = map(os.path.abspath, sys.argv[1:3])
    CHOSEN, PAGE = sys.argv[3:], read_page()
    run(["etcdctl", "jq", "vmstat"], steps)
