"""Random requests. There are few keys, values and leases, so that requests often meet the results of others."""

from members import encode

PREFIXES = [b"a", b"b", b"c/", b"\xff"]
SUFFIXES = [b"", b"\0", b"\xff", b"0", b"1", b"2", b"3", b"4", b"5"]
KEYS = [b"\0"] + [prefix + suffix for prefix in PREFIXES for suffix in SUFFIXES]
VALUES = [b"", b"\0", b"1", b"10", b"2", b"x", b"\xff\xfe"]
LEASES = [1, 2, 3, 4, 5, 255, 2**63 - 1, -7]
OPEN_END = encode(b"\0")
SORT_ORDERS = ["NONE", "ASCEND", "DESCEND"]
SORT_FIELDS = {"KEY": "key", "VERSION": "version", "CREATE": "create_revision", "MOD": "mod_revision", "VALUE": "value"}
COMPARE_FIELDS = {
    "VERSION": "version", "CREATE": "create_revision", "MOD": "mod_revision", "VALUE": "value", "LEASE": "lease",
}
FILTERS = ["min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"]
OPERATIONS_MAX = 128


class Generator:
    """The caller keeps `revision` and `compacted` up to date."""

    def __init__(self, rng):
        self.rng = rng
        self.revision = 1
        self.compacted = 0

    def request(self):
        """A path after /v3/, and a request for it."""
        kinds = [
            (280, "kv/put", self.put),
            (280, "kv/range", self.range),
            (50, "kv/deleterange", self.delete),
            (270, "kv/txn", self.txn),
            (10, "kv/txn", self.unusual_txn),
            (6, "kv/compaction", self.compaction),
            (45, "lease/grant", self.grant),
            (15, "lease/revoke", lambda: {"ID": self.lease()}),
            (25, "lease/timetolive", lambda: {"ID": self.lease(), "keys": self.chance(0.7)}),
            (10, "lease/keepalive", lambda: {"ID": self.lease()}),
            (5, "lease/leases", dict),
        ]
        _, path, create = self.rng.choices(kinds, [kind[0] for kind in kinds])[0]
        return path, create()

    def put(self):
        request = {"key": self.key(), **self.flags(prev_kv=0.4, ignore_value=0.08, ignore_lease=0.08)}
        if self.chance(0.1 if "ignore_value" in request else 0.95):
            request["value"] = self.value()
        if self.chance(0.1 if "ignore_lease" in request else 0.25):
            request["lease"] = self.lease()
        return request

    def delete(self):
        return {**self.keys(0.25), **self.flags(prev_kv=0.5)}

    def range(self):
        request = {**self.keys(0.8), **self.flags(serializable=0.15, keys_only=0.2, count_only=0.1)}
        if self.chance(0.4):
            request["limit"] = self.number(self.rng.choice([-1, 0, 1, 1, 2, 3, 5, 10, 20, 2**63 - 1]))
        if self.chance(0.3):
            request["revision"] = self.number(self.some_revision())
        if self.chance(0.4):
            request["sort_order"] = self.rng.choice(SORT_ORDERS)
        if self.chance(0.4):
            request["sort_target"] = self.rng.choice(list(SORT_FIELDS))
        return request | {name: self.number(self.some_revision()) for name in FILTERS if self.chance(0.08)}

    def txn(self):
        request = self.nested_txn(depth=0)
        # etcd panics if ignore_value or ignore_lease meets a key that the same transaction has deleted. Its check
        # for duplicates prevents that, except after a deletion with an open end.
        if open_deletions(request):
            for put in operations(request, "request_put"):
                put.pop("ignore_value", None)
                put.pop("ignore_lease", None)
        return request

    def nested_txn(self, depth):
        compares = [self.compare() for _ in range(self.rng.choice([0, 1, 1, 1, 2, 3]))]
        return {"compare": compares, "success": self.branch(depth), "failure": self.branch(depth)}

    def branch(self, depth):
        branch = []
        for _ in range(self.rng.choice([0, 1, 1, 2, 2, 3, 4])):
            kind = self.rng.choices(["put", "range", "delete", "txn"], [40, 30, 12, 18 if depth < 3 else 0])[0]
            if kind == "put":
                branch.append({"request_put": self.put()})
            elif kind == "delete":
                branch.append({"request_delete_range": self.delete()})
            elif kind == "txn":
                branch.append({"request_txn": self.nested_txn(depth + 1)})
            else:
                request = self.range()
                branch.append({"request_range": request})
                # A difference in the order is judged by all keys, which no later request can read in this state.
                if request.get("sort_target", "KEY") != "KEY":
                    branch.append({"request_range": whole_range(request)})
        return branch

    def compare(self):
        target = self.rng.choice(list(COMPARE_FIELDS))
        compare = {**self.keys(0.3), "target": target}
        compare["result"] = self.rng.choice(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
        field = COMPARE_FIELDS[target if self.chance(0.95) else self.rng.choice(list(COMPARE_FIELDS))]
        if field == "value":
            compare[field] = self.value()
        elif field == "lease":
            compare[field] = self.lease() if self.chance(0.5) else 0
        elif field == "version":
            compare[field] = self.number(self.rng.randint(-1, 4))
        elif self.chance(0.95):
            compare[field] = self.number(self.some_revision() if self.chance(0.7) else 0)
        return compare

    def unusual_txn(self):
        """A transaction near the limit of operations, or with an empty operation or a duplicate."""
        read = {"request_range": {"key": self.key(), "count_only": True}}
        put = {"request_put": {"key": self.key()}}
        count = OPERATIONS_MAX + self.rng.randint(-2, 1)
        branch = self.rng.choice(["success", "failure"])
        return self.rng.choice([
            {branch: [read] * count},
            {"compare": [self.compare()] * count},
            {branch: [{"request_txn": {"success": [read] * count}}]},
            {branch: [put, {}]},
            {branch: [put, put]},
            {branch: [put, {"request_txn": {"failure": [put]}}]},
            {branch: [{"request_txn": {"success": [put], "failure": [put]}}]},
            {branch: self.rng.sample([
                {"request_txn": {"success": [put]}},
                {"request_txn": {"success": [{"request_delete_range": put["request_put"]}]}},
            ], 2)},
        ])

    def compaction(self):
        revision = self.some_revision() if self.chance(0.15) else self.revision - self.rng.randint(100, 400)
        # A compaction at 0 removes nothing. etcd remembers it nevertheless, and raft-server does not.
        return {"revision": self.number(revision or -1), **self.flags(physical=0.3)}

    def grant(self):
        """No lease expires during a run, because the servers would revoke it at different revisions."""
        seconds = self.rng.choice([1_000_000, 2_000_000, 31_536_000, 9_000_000_000, 9_000_000_001])
        return {"ID": self.lease(), "TTL": self.number(seconds)}

    def watch(self):
        """A watch of the history whose range is not empty."""
        key = self.rng.choice(KEYS)
        request = {"key": encode(key), **self.flags(prev_kv=0.5, fragment=0.1)}
        if self.chance(0.8):
            request["range_end"] = encode(self.rng.choice([b"\0"] * 10 + [end for end in KEYS if end > key]))
        if self.chance(0.3):
            request["filters"] = [self.rng.choice(["NOPUT", "NODELETE"])]
        start = self.compacted + self.rng.choice([-1, 0, 1, 1, self.rng.randint(0, self.revision - self.compacted)])
        return request | {"start_revision": max(1, start)}

    def keys(self, range_chance):
        if not self.chance(range_chance):
            return {"key": self.key()}
        form = self.rng.random()
        if form < 0.2:
            return {"key": self.key(), "range_end": OPEN_END}
        if form < 0.3:
            return {"key": self.key(), "range_end": self.key()}
        key, end = sorted(self.rng.sample(KEYS, 2))
        return {"key": encode(key), "range_end": encode(end)}

    def key(self):
        return "" if self.chance(0.004) else encode(self.rng.choice(KEYS))

    def value(self):
        if self.chance(0.7):
            return encode(self.rng.choice(VALUES))
        return encode(self.rng.randbytes(20_000 if self.chance(0.002) else self.rng.randint(1, 12)))

    def lease(self):
        return str(self.rng.choice(LEASES))

    def some_revision(self):
        if self.chance(0.15):
            edge = self.rng.choice([0, self.compacted, self.revision])
            return edge + self.rng.randint(-1, 1)
        oldest = self.compacted if self.chance(0.4) else max(self.compacted, self.revision - 40)
        return self.rng.randint(oldest, self.revision)

    def number(self, number):
        return number if self.chance(0.5) else str(number)

    def flags(self, **chances):
        return {name: True for name, chance in chances.items() if self.chance(chance)}

    def chance(self, probability):
        return self.rng.random() < probability


def whole_range(request):
    """The request for the same keys without limit, order and filters."""
    return {name: request[name] for name in ["key", "range_end", "revision"] if name in request}


def open_deletions(txn):
    return [it for it in operations(txn, "request_delete_range") if it.get("range_end") == OPEN_END]


def operations(txn, kind):
    """The operations of one kind in both branches, nested ones included."""
    for operation in txn.get("success", []) + txn.get("failure", []):
        if kind in operation:
            yield operation[kind]
        yield from operations(operation.get("request_txn", {}), kind)
