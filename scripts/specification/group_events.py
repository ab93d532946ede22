"""Turns the step log of a cluster of cores into the events of GroupTrace.tla.

A step of a core does several things at once. They become events in this order: the message, a campaign, a won election,
a leader's entries and commit index, the messages that are sent, and the state afterwards.
"""

from dataclasses import dataclass, field
from typing import Any

Json = dict[str, Any]
Peer = tuple[int, int]


@dataclass
class Node:
    """What the log has shown of a node so far."""

    incarnation: int = 1
    term: int = 0
    vote: int = 0
    role: str = "follower"
    commit: int = 0
    base: int = 0
    # The highest commit index before the last restart.
    commit_before: int = 0
    is_asked_to_campaign: bool = False
    # The responses that have arrived. Pre-votes are by the term that they are for.
    pre_votes: dict[int, set[Peer]] = field(default_factory=dict)
    votes: set[Peer] = field(default_factory=set)
    acks: dict[Peer, int] = field(default_factory=dict)

    def enter(self, term: int) -> None:
        self.term, self.vote, self.role, self.is_asked_to_campaign = term, 0, "follower", False
        self.votes, self.acks = set(), {}


@dataclass
class Disk:
    term: int = 0
    vote: int = 0
    # The term of each entry that is known, by its index.
    terms: dict[int, int] = field(default_factory=lambda: {0: 0})

    def write(self, change: Json) -> None:
        if change["hard_state"]:
            self.term, self.vote = change["hard_state"]["term"], change["hard_state"]["voted_for"] or 0
        if change["reset"]:
            base, keeps_later_entries = change["reset"]
            self.terms = (self.terms if keeps_later_entries else {}) | {base["index"]: base["term"]}
        if change["truncate_from"]:
            self.terms = {index: term for index, term in self.terms.items() if index < change["truncate_from"]}
        for entry in change["entries"]:
            self.terms[self.last()[1] + 1] = entry["id"]["term"]

    def last(self) -> list[int]:
        index = max(self.terms, default=0)
        return [self.terms.get(index, 0), index]


def log_id(value: Json) -> list[int]:
    return [value["term"], value["index"]]


def membership(value: Json) -> Json:
    members = {*value["voters"], *value["outgoing"], *value["learners"]}
    pins = [[node, value["nodes"].get(str(node), {}).get("incarnation") or 0] for node in sorted(members)]
    return {"voters": value["voters"], "outgoing": value["outgoing"], "pins": pins}


def convert(lines: list[list[Any]]) -> Json:
    """A cluster is set up anew for each of its options, so the run begins at the last line `cluster`."""
    first = max(number for number, (kind, _) in enumerate(lines) if kind == "cluster")
    witnesses = sorted({details[0]["node"] for kind, details in lines[first:] if kind == "step" and details[1]})
    cluster = Cluster(lines[first][1]["size"], witnesses)
    for number, (kind, details) in enumerate(lines[first + 1:], first + 2):
        cluster.line = number
        getattr(cluster, "on_" + kind.replace(" ", "_"))(details)
    cluster.add("properties", 1)
    founders = membership(lines[first][1]["founders"])
    return {"size": len(cluster.nodes), "founders": founders, "witnesses": witnesses, "events": cluster.events}


class Cluster:
    def __init__(self, size: int, witnesses: list[int]) -> None:
        self.nodes = {node: Node() for node in range(1, size + 1)}
        self.disks = {node: Disk() for node in self.nodes}
        self.witnesses = witnesses
        self.events: list[Json] = []
        self.line = 0
        self.received: Json | None = None
        # The numbers of the linearizable reads in progress, by their nodes and requests.
        self.reads: dict[tuple[int, int], int] = {}

    def add(self, kind: str, node: int, **details: object) -> None:
        self.events.append({"is": kind, "node": node, "line": self.line, **details})

    def on_received(self, message: Json) -> None:
        self.received = message

    def on_step(self, details: list[Any]) -> None:
        step, message, self.received = details[0], self.received, None
        id, node = step["node"], self.nodes[step["node"]]
        if message and message["to"] in ([id, None], [id, node.incarnation]):
            self.receive(message, step)
        elif node.commit < step["commit"] <= node.commit_before and node.role != "leader":
            self.add("recall", id, commit=step["commit"])
        sent = step["sent"]
        if step["term"] > node.term:
            # A follower may repeat its requests to the leader before it gives up on that leader.
            self.send(id, [it for it in sent if it["term"] == node.term])
            sent = [it for it in sent if it["term"] != node.term]
            self.campaign(step)
        if step["role"] == "leader" or node.role == "leader":
            self.lead(step)
        self.send(id, sent)
        self.end_step(step)

    def receive(self, message: Json, step: Json) -> None:
        id, node = step["node"], self.nodes[step["node"]]
        term, sender, body = message["term"], (message["from"][0], message["from"][1]), message["body"]
        if node.term < term <= step["term"]:
            self.add("step down", id, term=term)
            node.enter(term)
        if step["is_refused"]:
            return
        match body["type"]:
            case "pre_vote":
                # The response may wait for the disk.
                grant = {"type": "pre_vote_response", "campaign_term": body["campaign_term"], "granted": True}
                is_granted = any(it["body"] == grant and it["to"][0] == sender[0] for it in step["sent"])
                request = {"candidate": sender[0], "term": body["campaign_term"], "last": log_id(body["last_log"])}
                self.add("consider pre-vote", id, isGranted=is_granted, **request)
            case "pre_vote_response" if body["granted"]:
                node.pre_votes.setdefault(body["campaign_term"], set()).add(sender)
            case _ if term != node.term:
                pass
            case "request_vote" if (step["term"], step["vote"]) == (term, sender[0]):
                last = log_id(body["last_log"])
                self.add("vote", id, candidate=sender, term=term, last=last, isRepeated=node.vote == sender[0])
            case "request_vote_response" if body["granted"]:
                node.votes.add(sender)
            case "append_entries":
                prev = body["prev"]["index"]
                last = prev + len(body["entries"])
                self.add("receive entries", id, leader=[sender, term], prev=prev, last=last, commit=body["commit"])
                node.role = "follower"
            case "install_snapshot":
                self.add("receive snapshot", id, leader=[sender, term], last=body["last"]["index"])
                node.role = "follower"
            case "append_matched":
                node.acks[sender] = max(node.acks.get(sender, 0), body["match_index"])
            case "timeout_now":
                node.is_asked_to_campaign = True

    def campaign(self, step: Json) -> None:
        node, term = self.nodes[step["node"]], step["term"]
        needs_pre_votes = step["pre_vote"] and not node.is_asked_to_campaign
        pre_voters = sorted(node.pre_votes.get(term, ()))
        self.add("campaign", step["node"], term=term, needsPreVotes=needs_pre_votes, preVoters=pre_voters,
                 needsEveryFounder=step["first_election"] == "EveryVoter")
        node.enter(term)
        node.role = "candidate"

    def lead(self, step: Json) -> None:
        id, node = step["node"], self.nodes[step["node"]]
        own = (id, node.incarnation)
        entries = [entry for write in step["writes"] for entry in write["entries"]]
        if node.role != "leader":
            needs_all = step["first_election"] == "EveryVoter"
            # Only the pins of the founders follow the empty entry in the step of an election.
            pins = [entry["membership"] for entry in entries[1:2] if entry["membership"]]
            pinned = [membership(it) for it in pins]
            self.add("win", id, voters=sorted({own, *node.votes}), needsEveryFounder=needs_all, pinned=pinned)
            self.add("properties", id)
            node.role, entries = "leader", entries[1 + len(pins):]
        holders = sorted({own, *(peer for peer, index in node.acks.items() if index >= step["commit"])})
        # A commit lets the next membership follow in the same step, and a membership may allow a commit.
        if step["commit"] != node.commit and entries:
            self.add("commit", id, index=step["commit"], holders=holders, isCertain=False)
        for entry in entries:
            if entry["membership"]:
                self.add("change membership", id, membership=membership(entry["membership"]))
            else:
                self.add("propose", id)
        if step["commit"] != node.commit:
            self.add("commit", id, index=step["commit"], holders=holders, isCertain=True)
        if self.reads:
            self.add("confirm reads", id)

    def send(self, id: int, messages: list[Json]) -> None:
        for message in messages:
            body, to = message["body"], message["to"][0]
            kind, details = body["type"], dict[str, Any]()
            if kind == "request_vote":
                details = {"last": log_id(body["last_log"])}
            elif kind == "request_vote_response" and body["granted"]:
                kind = "vote"
            elif kind == "append_entries":
                details = {"entries": [log_id(it) for it in [body["prev"], *body["entries"]]], "commit": body["commit"]}
            elif kind == "append_matched":
                details = {"index": body["match_index"]}
            elif kind == "install_snapshot":
                details = {"last": log_id(body["last"]), "membership": body["membership_index"]}
                if to in self.witnesses:
                    self.add("release", id, position=body["last"]["index"])
            is_response = kind in ("append_matched", "append_rejected", "read_index")
            self.add("send", id, type=kind, to=to, term=message["term"], isResponse=is_response, **details)

    def end_step(self, step: Json) -> None:
        id, node = step["node"], self.nodes[step["node"]]
        # A candidate that asks for the pre-votes of the next term still counts the votes of this one.
        kept = {"leader": ["leader"], "candidate": ["candidate", "pre_candidate"]}
        if node.role in kept and step["role"] not in kept[node.role]:
            self.add("step down", id, term=node.term)
            node.role = "follower"
        if id in self.witnesses and step["first_index"] - 1 != node.base:
            node.base = step["first_index"] - 1
            self.add("drop entries", id, base=node.base)
        node.vote, node.commit = step["vote"] or 0, step["commit"]
        state = {"term": step["term"], "vote": node.vote, "last": log_id(step["last"]), "commit": node.commit}
        self.add("state", id, membership=step["membership"], **state)

    def on_durable(self, details: list[Any]) -> None:
        id, disk = details[0], self.disks[details[0]]
        disk.write(details[1])
        self.add("sync", id, term=disk.term, vote=disk.vote, last=disk.last())

    def on_restarted(self, step: Json) -> None:
        id, before = step["node"], self.nodes[step["node"]]
        commit_before = max(before.commit, before.commit_before)
        self.nodes[id] = Node(before.incarnation, step["term"], base=before.base, commit_before=commit_before)
        for node, request in list(self.reads):
            if node == id:
                self.on_read_ended([node, request])
        self.add("restart", id)
        if step["commit"]:
            self.add("recall", id, commit=step["commit"])
        self.end_step(step)

    def on_wiped(self, details: list[Any]) -> None:
        id, incarnation, bootstraps = details
        self.nodes[id], self.disks[id] = Node(incarnation), Disk()
        self.add("lose disk", id, incarnation=incarnation, bootstraps=bootstraps)
        self.add("properties", id)

    def on_staged(self, details: list[Any]) -> None:
        id, disk = details[0], self.disks[details[0]]
        disk.term, disk.vote = details[1]["term"], details[1]["voted_for"] or 0
        self.add("stage", id, term=disk.term, vote=disk.vote)

    def on_read_begun(self, details: list[Any]) -> None:
        id, request, is_linearizable = details
        if is_linearizable:
            self.reads[id, request] = self.line
            self.add("begin read", id, read=self.line)

    def on_read_served(self, details: list[Any]) -> None:
        id, request, index = details
        if (id, request) in self.reads:
            self.add("serve read", id, read=self.reads[id, request], index=index)
            self.on_read_ended([id, request])

    def on_read_ended(self, details: list[Any]) -> None:
        id, request = details
        if (id, request) in self.reads:
            self.add("end read", id, read=self.reads.pop((id, request)))
