"""Sends random requests to both sides and compares each response."""

import collections
import contextlib
import copy
import itertools
import json
import random

import permitted
from generator import OPEN_END, Generator, operations, whole_range
from members import encode

REQUESTS_PER_WATCH = 250
REQUESTS_PER_PROGRESS_LINE = 10_000
# raft-server refuses a longer body unread, so it cannot state the decoded size as etcd does.
JSON_BYTES_MAX = 3 << 20
DIFFERENCES_MAX = 20
ALL_KEYS = {"key": encode(b"\0"), "range_end": OPEN_END}
# A member of etcd responds to these from its own state, which may be behind.
LOCAL_PATHS = {"lease/timetolive", "lease/keepalive", "lease/leases"}


class RandomRun:
    def __init__(self, etcd, ours, seed):
        self.etcd = etcd
        self.ours = ours
        self.rng = random.Random(seed)
        self.generator = Generator(self.rng)
        self.outcomes = collections.Counter()
        self.sent = 0
        self.events = 0
        self.differences = 0
        self.has_diverged = False

    def compare(self, count, extra_write):
        """Returns the number of differences."""
        while self.sent < count and self.differences < DIFFERENCES_MAX and not self.has_diverged:
            self.sent += 1
            if extra_write and self.sent == (count + 1) // 2:
                self.ours[0].call("kv/put", {"key": encode(b"extra")})
            path, request = self.generator.request()
            while len(json.dumps(request)) > JSON_BYTES_MAX:
                path, request = self.generator.request()
            self.exchange(path, request)
            if (self.sent % REQUESTS_PER_WATCH == 0 or self.sent == count) and not self.has_diverged:
                self.compare_watch(self.generator.watch())
                self.exchange("kv/range", ALL_KEYS)
            if self.sent % REQUESTS_PER_PROGRESS_LINE == 0:
                print(f"  {self.sent} requests, revision {self.generator.revision}")
        for outcome, times in sorted(self.outcomes.items()):
            print(f"  {times:7} {outcome}")
        print(f"random: {self.sent} of {count} requests and {self.events} events compared")
        return self.differences

    def exchange(self, path, request):
        member = self.rng.choice(self.ours)
        reads = [request, *operations(request, "request_range")]
        if path in LOCAL_PATHS or any(read.get("serializable") for read in reads):
            member.catch_up()
        self.etcd.send(path, request)
        member.send(path, request)
        expected, found = self.etcd.receive(), member.receive()
        self.record(path, request, expected)
        if expected != found and not self.is_known(path, request, expected, found):
            self.report(member, path, request, expected, found)

    def record(self, path, request, response):
        body = response["body"]
        self.outcomes[f"{path}: {body.get('message', 'ok')}"] += 1
        self.generator.revision = int(body.get("header", {}).get("revision", self.generator.revision))
        if path == "kv/compaction" and response["status"] == 200:
            self.generator.compacted = int(request["revision"])

    def is_known(self, path, request, expected, found):
        expected, found = copy.deepcopy(expected), copy.deepcopy(found)
        permitted.align_status(expected, found)
        if expected["status"] == found["status"] == 200:
            bodies = expected["body"], found["body"]
            if path == "kv/range":
                permitted.align_range(request, *bodies, self.etcd.call(path, whole_range(request))["body"])
            elif path == "kv/txn":
                permitted.align_txn(request, *bodies)
            elif path in LOCAL_PATHS:
                permitted.align_leases(*bodies)
        elif path == "kv/txn":
            permitted.align_errors(request, expected, found)
        return expected == found

    def compare_watch(self, request):
        # The stream has no end, so a put and a deletion mark one: each filter lets one of them pass.
        self.exchange("kv/put", {"key": request["key"]})
        self.exchange("kv/deleterange", {"key": request["key"]})
        last = self.generator.revision - (request.get("filters") == ["NODELETE"])
        member = self.rng.choice(self.ours)
        member.catch_up()
        expected, found = (history(side, request, last) for side in [self.etcd, member])
        if request.get("prev_kv") and expected != found:
            # etcd starts a watch before it notes that the watch wants `prev_kv`, so its first events may lack it.
            expected = history(self.etcd, request, last)
        self.outcomes["watch: " + ("ok" if "kv" in expected[-1] else "canceled")] += 1
        self.events += sum("kv" in item for item in expected)
        # A filter may hide the deletion after which etcd has dropped a put of the same revision.
        unfiltered = found if expected == found else history(member, {**request, "filters": []}, last)
        found = permitted.align_events(self.generator.compacted, expected, found, unfiltered)
        if expected != found:
            pairs = enumerate(itertools.zip_longest(expected, found))
            first = next(index for index, (theirs, ours) in pairs if theirs != ours)
            path = f"watch (compacted at {self.generator.compacted}, shown from item {first})"
            self.report(member, path, {"create_request": request}, expected[first:first + 3], found[first:first + 3])

    def report(self, member, path, request, expected, found):
        self.differences += 1
        print(f"DIFFERENT: request {self.sent}, {member.url}/v3/{path}")
        for name, value in [("request", request), ("etcd", expected), ("raft-server", found)]:
            print(f"  {name + ':':12} {json.dumps(value, sort_keys=True, separators=(',', ':'))}")
        if self.etcd.call("kv/range", ALL_KEYS) != member.call("kv/range", ALL_KEYS):
            print("The stores differ now, so the run ends.")
            self.has_diverged = True


def history(member, request, last):
    """The events up to a revision and the messages without events. A server may group revisions as it likes."""
    items, previous = [], 0
    with contextlib.closing(member.stream("watch", {"create_request": request})) as messages:
        try:
            for message in messages:
                result = message.get("result", {})
                revisions = [int(event["kv"]["mod_revision"]) for event in result.get("events", [])]
                if revisions and revisions[0] == previous:
                    items.append(f"revision {previous} is split")
                items += result.get("events", [message])
                previous = revisions[-1] if revisions else previous
                if previous >= last or result.get("canceled"):
                    break
        except TimeoutError:
            items.append("no further message")
    return items
