"""Turns the step log of hosts with shards into the events of ShardsTrace.tla.

Shards get the numbers from 1, the versions of each shard too, and keys become the intervals between all boundaries.
"""

from typing import Any

Json = dict[str, Any]

# The stages of a record (docs/internals/shards.md).
EMPTY, HOLDING, MERGED = range(3)


def convert(lines: list[list[Any]]) -> Json:
    """The run may begin with an earlier cluster. Its shards are left out, but the hosts hear of them."""
    stored = [records(kind, details) for kind, details in lines]
    first, everything = later_founding(stored), [record["shard"] for line in stored for record in line]
    boundaries = sorted({bytes(key or []) for shard in everything for key in shard["keys"].values()})
    hosts = Hosts(boundaries, {record["shard"]["history"] for line in stored[:first] for record in line} - {None})
    for number, (kind, details) in enumerate(lines[first:], first + 1):
        hosts.line = number
        if kind == "destroyed":
            hosts.condemned.add((details[0], details[1]))
        else:
            getattr(hosts, f"on_{kind}")(details[0], details[2])
    seated = (int(host) for shard in everything for host in shard["seats"])
    return {"size": max([1, *seated, *(it["host"] for it in hosts.events)]), "events": hosts.events}


def records(kind: str, details: list[Any]) -> list[Json]:
    found = details[2][:2] if kind == "stored" else details[2][1:] if kind == "loaded" else []
    return [record for record in found if record]


def later_founding(stored: list[list[Json]]) -> int:
    """The line at which a new disk founds the first shard again after all its founders were pinned, or 0."""
    group, is_pinned, disks = None, False, set[int]()
    for number, record in ((number, record) for number, line in enumerate(stored) for record in line):
        shard = record["shard"]
        group = group or shard["group"]
        is_founder = (shard["group"], shard["history"], record["stage"]) == (group, None, HOLDING)
        if is_founder and is_pinned and record["incarnation"] not in disks:
            return number
        is_pinned |= all(seat["incarnation"] for seat in shard["seats"].values())
        disks.add(record["incarnation"])
    return 0


class Hosts:
    def __init__(self, boundaries: list[bytes], earlier_histories: set[int]) -> None:
        self.boundaries, self.earlier_histories = boundaries, earlier_histories
        self.events: list[Json] = []
        self.line = 0
        # The descriptions of each group, in the order of their versions.
        self.logs: dict[int, list[Json]] = {}
        self.numbers: dict[int, int] = {}
        self.started: set[int] = set()
        # The version of each member, and whether it has data, by its host and its group.
        self.members: dict[tuple[int, int], tuple[int, bool]] = {}
        # The members that an operator destroys.
        self.condemned: set[tuple[int, int]] = set()
        # The members that a split has created in a write that was reported as failed.
        self.unreported_children: set[tuple[int, int]] = set()

    def add(self, kind: str, host: int, group: int, **details: object) -> None:
        self.events.append({"is": kind, "host": host, "shard": self.number(group), "line": self.line, **details})

    def number(self, group: int) -> int:
        return self.numbers.setdefault(group, len(self.numbers) + 1)

    def version(self, group: int, index: int) -> int:
        """0 for a description that no host has stored."""
        indexes = [it["version"] for it in self.logs.get(group, [])]
        return indexes.index(index) + 1 if index in indexes else 0

    def on_listed(self, host: int, groups: list[int]) -> None:
        """A host starts. What it lacks was on a disk that is lost."""
        for other, group in list(self.members):
            if other == host and group not in groups:
                self.condemned.add((host, group))
                self.on_removed(host, group)

    def on_loaded(self, host: int, details: list[Any]) -> None:
        """A write that has failed may have taken effect."""
        group, record = details
        if record and record["stage"] != MERGED:
            shard = record["shard"]
            if (host, group) in self.unreported_children:
                self.unreported_children.remove((host, group))
                self.logs.setdefault(group, [shard])
                self.members.setdefault((host, group), (1, True))
            version, has_data = self.members.get((host, group), (0, True))
            is_next = has_data and self.version(group, shard["version"]) in (0, version, version + 1)
            self.on_stored(host, [record, None, not is_next])
            child = (shard["change"] or {}).get("Splitting")
            has_applied = is_next and version > 0 and self.members.get((host, group)) == (version + 1, True)
            if child and has_applied and shard["since"]["index"] == shard["version"]:
                self.unreported_children.add((host, child))

    def on_stored(self, host: int, details: list[Any]) -> None:
        record, other, is_snapshot = details
        shard, has_data = record["shard"], record["stage"] == HOLDING
        group = shard["group"]
        if shard["history"] in self.earlier_histories:
            # The machine has got a disk of the earlier cluster, or has joined a shard of it.
            self.condemned.add((host, group))
            self.on_removed(host, group)
            return
        if not self.version(group, shard["version"]):
            self.commit(shard)
        if other and other["stage"] == HOLDING:
            self.logs.setdefault(other["shard"]["group"], [other["shard"]])
            self.members[host, other["shard"]["group"]] = (1, True)
        elif other:
            self.members.pop((host, other["shard"]["group"]), None)
        version, before = self.version(group, shard["version"]), self.members.get((host, group))
        if before is None:
            # A damaged member that is being destroyed holds no keys, although its record may still be there.
            for condemned in sorted(it for it in self.condemned if it[0] == host and it in self.members):
                self.on_removed(*condemned)
            self.add("found" if has_data else "join", host, group, version=version)
        elif before != (version, has_data):
            self.add("install" if is_snapshot else "apply", host, group, version=version)
        self.members[host, group] = (version, has_data)

    def commit(self, shard: Json) -> None:
        group = shard["group"]
        log = self.logs.setdefault(group, [])
        log.append(shard)
        if len(log) == 1:
            self.lose_shards_under(shard)
            self.add("restore", 0, group, description=self.description(shard))
        else:
            self.started.add(group)
            is_reseated = shard["seats"] != log[-2]["seats"] or shard["is_joint"]
            self.add("commit", 0, group, description=self.description(shard), replacesDisk=is_reseated)

    def lose_shards_under(self, restored: Json) -> None:
        """The shards whose keys are restored have had no quorum since their last entries, and must commit no more."""
        first, last = self.keys(restored)
        for group, log in self.logs.items():
            own_first, own_last = self.keys(log[-1])
            if group != restored["group"] and own_first <= last and first <= own_last:
                number = self.number(group)
                entries = [at for at, it in enumerate(self.events)
                           if it["shard"] == number and it["is"] in ("restore", "commit", "start")]
                lost = {"is": "lose quorum", "host": 0, "shard": number, "line": self.line}
                self.events.insert(max(entries, default=-1) + 1, lost)

    def on_applied(self, _: int, details: list[int]) -> None:
        group, index = details
        if group in self.logs and group not in self.started and index > self.logs[group][0]["version"]:
            self.started.add(group)
            self.add("start", 0, group)

    def on_removed(self, host: int, group: int) -> None:
        member = self.members.pop((host, group), None)
        if member:
            # A restore deletes the members without data that are in its way.
            is_ordered = (host, group) in self.condemned or not member[1]
            self.add("destroy" if is_ordered else "delete", host, group)
        self.condemned.discard((host, group))

    def keys(self, shard: Json) -> tuple[int, int]:
        start, end = shard["keys"]["start"], shard["keys"]["end"]
        last = len(self.boundaries) if end is None else self.boundaries.index(bytes(end))
        return self.boundaries.index(bytes(start)) + 1, last

    def description(self, shard: Json) -> Json:
        first, last = self.keys(shard)
        seats = {int(host): seat["is_voter"] for host, seat in shard["seats"].items()}
        return {
            "first": first, "last": last, "isJoint": shard["is_joint"], "change": self.change(shard["change"]),
            "voters": [host for host in seats if seats[host]], "learners": [host for host in seats if not seats[host]],
        }

    def change(self, change: Json | None) -> Json:
        if not change:
            return {"kind": "idle"}
        [(kind, details)] = change.items()
        if kind == "Splitting":
            return {"kind": "splitting", "child": self.number(details)}
        if kind == "Moving":
            move = {"from": details["from"], "to": details["to"], "adds": details["adds"]}
            return {"kind": "moving", "isAborted": details["is_aborted"], **move}
        if kind == "Merging":
            return {"kind": "merging", "merge": self.merge(details["merge"]), "awaited": details["awaited"]}
        return {"kind": kind.lower(), "merge": self.merge(details)}

    def merge(self, merge: Json) -> Json:
        return {
            "target": self.number(merge["target"]), "attempt": self.version(merge["target"], merge["attempt"]),
            "source": self.number(merge["source"]),
            "sourceVersion": self.version(merge["source"], merge["source_version"]),
        }
