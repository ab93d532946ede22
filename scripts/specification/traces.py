"""Lets TLC follow step logs, which the testkit writes to the file that RAFT_STEP_LOG names."""

import json
import re
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import group_events
import shard_events
import tlc

CONFIGURATION = ["INIT Init", "NEXT Next", "VIEW View", "CONSTRAINT NotePosition", "POSTCONDITION PrintPositions"]


@dataclass(frozen=True)
class Verdict:
    log: Path
    # How many events of each kind it has.
    kinds: Counter[str]
    # The first event that is no step of the specification.
    refused: dict[str, Any] | None


def follow(module: str, logs: list[Path], directory: Path) -> list[Verdict]:
    of_shards = module == "ShardsTrace"
    convert = shard_events.convert if of_shards else group_events.convert
    runs = [convert([json.loads(line) for line in log.read_text().splitlines()]) for log in logs]
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "runs.json").write_text(json.dumps(runs))
    nodes = f"1..{max(run['size'] for run in runs)}"
    constants = {"Hosts": nodes, "Earlier": "{}"} if of_shards else {"Nodes": nodes, "HasSlowDisks": "TRUE"}
    constants |= {"SwitchedOff": "{}", "File": '"runs.json"'}
    report = tlc.run(tlc.Model(module, constants, CONFIGURATION), directory)
    reached = dict(re.findall(r'<<"reached", (\d+), <<(\d+)>>>>', report.output.read_text()))
    if len(reached) != len(runs):
        raise tlc.CannotCheck(f"TLC has not stated a position for each run: see {report.output}")
    verdicts = []
    for number, (log, run) in enumerate(zip(logs, runs, strict=True), 1):
        left = run["events"][int(reached[str(number)]) - 1:]
        verdicts.append(Verdict(log, Counter(event["is"] for event in run["events"]), left[0] if left else None))
    return verdicts
