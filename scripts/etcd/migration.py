#!/usr/bin/env python3
"""Moves random data from etcd to three nodes and back, and compares everything that a client can read.

usage: migration.py PATH_OF_RAFT_SERVER

  ETCD_BIN  a directory with etcd, etcdctl and, from 3.6 on, etcdutl; otherwise they are found on PATH
  SEED      the seed of the data; random by default
"""

import base64
import http.client
import json
import os
import random
import shutil
import sys

sys.dont_write_bytecode = True
from trial import Failure, encode, find_programs, run, server_argument

ETCD = "127.0.0.1:12379"
PEER_URL = "http://127.0.0.1:12380"
WRITES = 1500
ALL_KEYS = {"key": encode("\0"), "range_end": encode("\0")}


class Client:
    """Uses the JSON form of the API, as root once it has logged in."""

    def __init__(self, address):
        self.address, self.headers = address, {}

    def send(self, path, request):
        connection = http.client.HTTPConnection(self.address, timeout=30)
        connection.request("POST", f"/v3/{path}", json.dumps(request), self.headers)
        response = connection.getresponse()
        if response.status != 200:
            raise Failure(f"{path}: {response.status} {response.read().decode()}")
        return response

    def call(self, path, **request):
        with self.send(path, request) as response:
            return json.load(response)

    def refusal(self, path, **request):
        try:
            self.call(path, **request)
        except Failure as failure:
            return str(failure)
        return ""

    def log_in(self, user="root"):
        self.headers = {}
        self.headers = {"Authorization": self.call("auth/authenticate", name=user, password=user)["token"]}
        return self

    def revision(self):
        return int(self.call("kv/range", key=encode("-"))["header"]["revision"])

    def events(self, first, last):
        # etcd starts a watch before it notes that the watch wants `prev_kv`, so its first events may lack it.
        for _ in range(3 if self.address == ETCD else 1):
            events = self.watch(first, last)
            if all("prev_kv" in it or it["kv"].get("version") == "1" for it in events):
                break
        return events

    def watch(self, first, last):
        events = []
        with self.send("watch", {"create_request": {**ALL_KEYS, "start_revision": first, "prev_kv": True}}) as lines:
            while not events or int(events[-1]["kv"]["mod_revision"]) < last:
                result = json.loads(lines.readline())["result"]
                if result.get("canceled"):
                    raise Failure(f"the watch was cancelled: {result}")
                events += result.get("events", [])
        return events


def write(client, rng, writes):
    """Changes keys and leases, and compacts a part of these changes. Returns the compacted revision."""
    def key():
        return base64.b64encode(b"key/" + bytes(rng.choices(b"\0abcdefg\xff", k=rng.randint(1, 3)))).decode()

    def put(name):
        value = rng.randbytes(rng.choices([0, 20, 3_000, 200_000], [5, 80, 15, 0.3])[0])
        return {"key": name, "value": base64.b64encode(value).decode(), "lease": rng.choice([0, 0, *leases])}

    first = client.revision()
    leases = [client.call("lease/grant", TTL=rng.randint(3_000, 9_000))["ID"] for _ in range(4)]
    for number in range(writes):
        kind = rng.random()
        if kind < 0.1:
            client.call("kv/deleterange", key=key())
        elif kind < 0.3:
            client.call("kv/txn", success=[{"request_put": put(it)} for it in dict.fromkeys([key(), key(), key()])])
        else:
            client.call("kv/put", **put(key()))
        if number == writes * 3 // 4:
            client.call("lease/revoke", ID=leases.pop())
    client.call("kv/put", **put(key()))
    compacted = (first + client.revision()) // 2
    client.call("kv/compaction", revision=compacted, physical=True)
    return compacted


def add_user(client, name, role):
    client.call("auth/role/add", name=role)
    client.call("auth/role/grant", name=role, perm={
        "permType": "READ", "key": encode(f"{role}/"), "range_end": encode(f"{role}0")})
    client.call("auth/user/add", name=name, password=name)
    client.call("auth/user/grant", user=name, role=role)
    client.call("auth/user/add", name=f"{name}-certificate", options={"no_password": True})


def content(client, compacted):
    """What must be the same after a move."""
    def lease(lease_id):
        found = client.call("lease/timetolive", ID=lease_id, keys=True)
        return found["grantedTTL"], sorted(found.get("keys", []))

    def may_read(user, key):
        return not Client(client.address).log_in(user).refusal("kv/range", key=encode(key))

    newest = client.revision()
    users = client.call("auth/user/list")["users"]
    revisions = [*range(compacted, newest, max(1, (newest - compacted) // 5)), newest]
    return {
        "revision": [newest, "compacted" in client.refusal("kv/range", **ALL_KEYS, revision=compacted - 1)],
        "keys": [client.call("kv/range", **ALL_KEYS, revision=it).get("kvs") for it in revisions],
        "counts": [client.call("kv/range", **ALL_KEYS, revision=it, count_only=True)["count"] for it in revisions],
        "events": client.events(compacted + 1, newest),
        "leases": {it["ID"]: lease(it["ID"]) for it in client.call("lease/leases")["leases"]},
        "users": {it: client.call("auth/user/get", name=it).get("roles") for it in users},
        "roles": {it: client.call("auth/role/get", role=it).get("perm")
                  for it in client.call("auth/role/list")["roles"] if it != "root"},
        "rights": [bool(Client(client.address).refusal("kv/range", key=encode("-")))] + [
            may_read(user, key) for user in users if "-" not in user for key in ("first/a", "second/a")],
    }


def difference(expected, found):
    """The path to the first place in which two unequal values differ, and what each has there."""
    if isinstance(expected, list) and isinstance(found, list):
        expected, found = dict(enumerate(expected)), dict(enumerate(found))
    if isinstance(expected, dict) and isinstance(found, dict):
        key = next(it for it in {**expected, **found} if it not in found or expected.get(it, ...) != found[it])
        return f"[{key}]{difference(expected.get(key), found.get(key))}"
    return f" is {found!r:.200}, not {expected!r:.200}"


def compare(trial, where, expected, found):
    different = [f"{part}{difference(expected[part], found[part])}"
                 for part in expected if expected[part] != found[part]]
    summary = (f"{len(found['keys'][-1])} keys, {len(found['events'])} events, {len(found['leases'])} leases, "
               f"{len(found['users'])} users")
    trial.check(f"{where} has the same content", not different, ", ".join(different) or summary)


def start_etcd(trial, directory):
    trial.start("etcd", [
        PROGRAMS["etcd"], "--data-dir", directory, "--listen-client-urls", f"http://{ETCD}",
        "--advertise-client-urls", f"http://{ETCD}", "--listen-peer-urls", PEER_URL, *MEMBER])


def save(trial, address, file):
    trial.output([PROGRAMS["etcdctl"], "--endpoints", address, "--user", "root:root", "snapshot", "save", file])


def replace_store(trial, store, file):
    """Starts the nodes with new data directories from a file. Returns a client of each."""
    store.import_file(file, "--bump-revision", "0")
    return [trial.until("a login", 30, Client(store.addresses[node]).log_in) for node in store.NODES]


def from_etcd(trial, store, rng):
    start_etcd(trial, "first.etcd")
    etcd = Client(ETCD)
    trial.until("etcd", 30, etcd.revision)
    compacted = write(etcd, rng, WRITES)
    add_user(etcd, "root", "root")
    add_user(etcd, "ann", "first")
    etcd.call("auth/enable")
    expected = content(etcd.log_in(), compacted)
    save(trial, ETCD, "from-etcd.db")
    trial.kill("etcd")
    for name, file in [("member/snap/db", "first.etcd/member/snap/db"), ("the snapshot", "from-etcd.db")]:
        clients = replace_store(trial, store, file)
        for node, client in zip(store.NODES, clients):
            compare(trial, f"node {node} from {name}", expected, content(client, compacted))
    return clients


def to_etcd(trial, clients, rng):
    compacted = write(clients[0], rng, WRITES)
    add_user(clients[0], "bob", "second")
    expected = content(clients[0], compacted)
    save(trial, clients[1].address, "to-etcd.db")
    status = json.loads(trial.output([SNAPSHOT_TOOL, "snapshot", "status", "to-etcd.db", "--write-out", "json"]))
    trial.check("etcd's tool verifies the snapshot", status["revision"] == expected["revision"][0], status)
    trial.output([SNAPSHOT_TOOL, "snapshot", "restore", "to-etcd.db", "--data-dir", "second.etcd", *MEMBER])
    start_etcd(trial, "second.etcd")
    etcd = trial.until("a login", 30, Client(ETCD).log_in)
    compare(trial, "etcd", expected, content(etcd, compacted))
    return etcd


def steps(trial, store):
    seed = int(os.environ.get("SEED") or random.randrange(1 << 32))
    print(f"seed {seed},", trial.output([PROGRAMS["etcd"], "--version"]).splitlines()[0], flush=True)
    rng = random.Random(seed)
    etcd = to_etcd(trial, from_etcd(trial, store, rng), rng)
    # Its compaction deletes most of what the file had, and so rearranges the whole tree.
    compacted = write(etcd, rng, WRITES // 10)
    expected = content(etcd, compacted)
    save(trial, ETCD, "again.db")
    trial.output([SNAPSHOT_TOOL, "snapshot", "status", "again.db"])
    found = content(replace_store(trial, store, "again.db")[0], compacted)
    compare(trial, "node 1 after more writes to etcd", expected, found)


SERVER = server_argument()
PROGRAMS = find_programs(
    ["etcd", "etcdctl"], os.environ.get("ETCD_BIN"), "Debian has them in etcd-server and etcd-client.")
SNAPSHOT_TOOL = shutil.which("etcdutl", path=os.path.dirname(PROGRAMS["etcdctl"])) or PROGRAMS["etcdctl"]
MEMBER = ["--name", "only", "--initial-cluster", f"only={PEER_URL}", "--initial-advertise-peer-urls", PEER_URL]

if __name__ == "__main__":
    run(SERVER, steps)
