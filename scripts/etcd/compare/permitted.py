"""The differences between etcd and raft-server that are known: etcd 3.7, and for random requests also 3.4.23.

Each function removes one kind of difference and nothing else. The caller compares what remains.
"""

import base64
import collections
import re
from typing import NamedTuple

from generator import FILTERS, SORT_FIELDS, operations


class Difference(NamedTuple):
    """The patterns are for commands.txt: what each side must print in the place of the other."""

    reason: str
    etcd: str = ""
    ours: str = ""


ERROR_TEXTS = r'(?<="code":3,)"message":.*'

PERMITTED = {
    "sort-ties": Difference("etcd's sort is not stable"),
    "sort-after-limit": Difference(
        "with order NONE, a target other than KEY and a limit, etcd sorts only the first limit + 1 keys"
    ),
    "lease-order": Difference("etcd lists the keys of a lease in random order, and leases by their time of expiry"),
    "lease-clock": Difference("each side reads its own clock for the remaining TTL; 2 seconds are tolerated"),
    "compacted-deletion": Difference("etcd before 3.4.36 loses the deletions at the compact revision"),
    "keys-only-lease": Difference("with keys_only, etcd 3.7 leaves out the lease too; earlier releases send it"),
    "precondition-status": Difference("FailedPrecondition has the HTTP status 412 in Debian's build of etcd 3.4"),
    "unknown-path": Difference(
        "an unknown path gets plain text, as from etcd 3.5", r'\{"code":5,"message":"Not Found"\}', "Not Found"
    ),
    "wrong-method": Difference(
        "a wrong method gets plain text and the status 405, as from etcd 3.5",
        r'\{"code":12,"message":"Method Not Allowed"\}\n501',
        r"Method Not Allowed\n405",
    ),
    "first-error": Difference("of a transaction with two mistakes, etcd 3.7 may name another than earlier releases"),
    "quota": Difference("there is no quota unless one is set", r'"dbSizeQuota":"?\d+"?,', ""),
    "decoder-text": Difference(
        "for a body that does not decode, etcd passes on a text of Go's libraries, which names types of Go",
        ERROR_TEXTS,
        ERROR_TEXTS,
    ),
    "peer-scheme": Difference(
        "peers always use TLS here, and this etcd has none", r"(?<=started, )http", r"(?<=started, )https"
    ),
}

uses = collections.Counter()


def print_uses():
    for name in filter(uses.get, PERMITTED):
        print(f"  permitted, {uses[name]} times: {name}: {PERMITTED[name].reason}")


def align_text(name, expected, found):
    """Returns both outputs of a command without a difference of the table."""
    difference = PERMITTED[name]
    if expected == found or not re.search(difference.etcd, expected) or not re.search(difference.ours, found):
        return expected, found
    uses[name] += 1
    return re.sub(difference.etcd, "", expected), re.sub(difference.ours, "", found)


def align_txn(request, expected, found):
    """Aligns the ranges of a transaction. The generator follows each sorted one with one for all its keys."""
    branch = request.get("success" if expected.get("succeeded") else "failure", [])
    responses = expected.get("responses", [])
    for index, (operation, theirs, ours) in enumerate(zip(branch, responses, found.get("responses", []))):
        if theirs == ours or theirs.keys() != ours.keys():
            continue
        if "request_txn" in operation:
            align_txn(operation["request_txn"], theirs["response_txn"], ours["response_txn"])
        elif read := operation.get("request_range"):
            whole = responses[index + 1]["response_range"] if read.get("sort_target", "KEY") != "KEY" else None
            align_range(read, theirs["response_range"], ours["response_range"], whole)


def align_range(request, expected, found, whole):
    """Gives `found` the keys of `expected` if both are a correct selection from the response `whole`."""
    if "kvs" not in expected or "kvs" not in found:
        return
    lacks_leases = request.get("keys_only") and not any("lease" in kv for kv in expected["kvs"])
    if lacks_leases and any([kv.pop("lease", None) for kv in found["kvs"]]):
        uses["keys-only-lease"] += 1
    if request.get("sort_target", "KEY") == "KEY" or expected == found:
        return
    bounds = {name: int(request[name]) for name in FILTERS if int(request.get(name, 0))}
    candidates = [kv for kv in whole.get("kvs", []) if is_within(kv, bounds)]
    if lacks_leases:
        candidates = [{name: kv[name] for name in kv if name != "lease"} for kv in candidates]
    if not is_sorted_selection(request, found["kvs"], candidates):
        return
    limit = int(request.get("limit", 0))
    is_cut_first = request.get("sort_order", "NONE") == "NONE" and limit > 0 and not bounds
    if is_sorted_selection(request, expected["kvs"], candidates):
        uses["sort-ties"] += 1
    elif is_cut_first and is_sorted_selection(request, expected["kvs"], candidates[:limit + 1]):
        uses["sort-after-limit"] += 1
    else:
        return
    found["kvs"] = expected["kvs"]


def align_leases(expected, found):
    for name in ["keys", "leases"]:
        theirs, ours = expected.get(name, []), found.get(name, [])
        if theirs != ours and sorted(theirs, key=str) == sorted(ours, key=str):
            uses["lease-order"] += 1
            found[name] = theirs
    if "grantedTTL" in expected and 0 < abs(int(expected["TTL"]) - int(found.get("TTL", 0))) <= 2:
        uses["lease-clock"] += 1
        found["TTL"] = expected["TTL"]


def align_status(expected, found):
    if (expected["status"], found["status"], found["body"].get("code")) == (412, 400, 9):
        uses["precondition-status"] += 1
        found["status"] = 412


def align_errors(txn, expected, found):
    """Gives `found` the error of `expected` if the transaction has an operation that can cause each."""
    puts, reads = list(operations(txn, "request_put")), list(operations(txn, "request_range"))
    causes = {
        "key not found": any(put.get("ignore_value") or put.get("ignore_lease") for put in puts),
        "requested lease not found": any("lease" in put for put in puts),
        "mvcc: required revision": any("revision" in read for read in reads),
    }
    kinds = {
        next((text for text in causes if causes[text] and text in response["body"].get("message", "")), None)
        for response in (expected, found)
    }
    if len(kinds) == 2 and None not in kinds:
        uses["first-error"] += 1
        found.update(expected)


def align_events(compacted, expected, found, unfiltered):
    """Returns `found` without the events that etcd has lost: those of keys deleted at the compact revision."""
    def oldest(items):
        return [item for item in items if "kv" in item and int(item["kv"]["mod_revision"]) == compacted]

    deleted = {event["kv"]["key"] for event in oldest(unfiltered) if event.get("type") == "DELETE"}
    lost = [event for event in oldest(found) if event["kv"]["key"] in deleted and event not in expected]
    if lost:
        uses["compacted-deletion"] += 1
    return [item for item in found if item not in lost]


def is_within(kv, bounds):
    return all(
        int(kv[name[4:]]) >= bound if name.startswith("min_") else int(kv[name[4:]]) <= bound
        for name, bound in bounds.items()
    )


def is_sorted_selection(request, kvs, candidates):
    """Whether some order of the ties among the candidates gives `kvs`."""
    field = SORT_FIELDS[request["sort_target"]]
    parse = base64.b64decode if field == "value" else int
    ranks = {kv["key"]: parse(kv.get(field, "")) for kv in candidates}
    if request.get("keys_only"):
        candidates = [{name: kv[name] for name in kv if name != "value"} for kv in candidates]
    if any(kv not in candidates for kv in kvs) or len({kv["key"] for kv in kvs}) != len(kvs):
        return False
    wanted = sorted(ranks.values(), reverse=request.get("sort_order") == "DESCEND")
    limit = int(request.get("limit", 0))
    return [ranks[kv["key"]] for kv in kvs] == (wanted[:limit] if limit > 0 else wanted)
