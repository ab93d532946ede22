"""Makes the runs that TLC follows: those of the code must be accepted, and those with a listed mistake refused."""

import os
import re
import shutil
import subprocess
import tomllib
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import models
import tlc
import traces

WITNESS_SEEDS = 1_000_000
BOOTSTRAP_SEEDS = 2_000_000
# TLC holds all runs of a batch in memory.
BATCH = 100
SEARCH_SECONDS = "240"
KIND_OF_CORES = "0"


def of_the_code(target: Path) -> Iterator[tuple[bool, str]]:
    table = tomllib.loads(models.TABLE.read_text())["traces"]
    cores, shards, worlds = (range(table[key]) for key in ("cores", "shards", "worlds"))
    scenarios = sorted((tlc.ROOT / "raft-testkit/scenarios").glob("*.raft"))
    of_cores = {path.stem: ["run", str(path)] for path in scenarios}
    of_cores |= swarms("cores", [first + seed for first in (0, WITNESS_SEEDS, BOOTSTRAP_SEEDS) for seed in cores])
    # Every fourth world has shards.
    of_shards = swarms("shards", list(shards)) | swarms("world", [4 * seed + 3 for seed in worlds])
    for module, commands in (("GroupTrace", of_cores), ("ShardsTrace", of_shards)):
        directory = emptied(target / "specification/traces" / module)
        logs = [directory / f"{name}.steps" for name in commands]
        for log, arguments in zip(logs, commands.values(), strict=True):
            command = [str(target / "debug/raft-testkit"), *arguments]
            subprocess.run(command, env=os.environ | {"RAFT_STEP_LOG": str(log)}, stdout=subprocess.DEVNULL, check=True)
        yield from accepted(module, logs, directory)


def swarms(flag: str, seeds: list[int]) -> dict[str, list[str]]:
    return {f"{flag}-{seed}": ["swarm", f"--{flag}", "--seeds", f"{seed}..{seed + 1}"] for seed in seeds}


def accepted(module: str, logs: list[Path], directory: Path) -> Iterator[tuple[bool, str]]:
    kinds, count = Counter[str](), 0
    for first in range(0, len(logs), BATCH):
        for verdict in traces.follow(module, logs[first:first + BATCH], directory / f"from-{first}"):
            kinds += verdict.kinds
            if verdict.refused:
                yield False, f"traces {verdict.log}:{verdict.refused['line']} is no step: {verdict.refused}"
            elif not verdict.kinds:
                yield False, f"traces {verdict.log} has no event"
            else:
                count += 1
    # Runs without a kind of event would show nothing about it.
    missing = set(re.findall(r'e\.is = "(.*?)"', (tlc.MODULES / f"{module}.tla").read_text())) - kinds.keys()
    line = f"traces {module}: {count} of {len(logs)} runs are accepted, with {kinds.total():,} events"
    yield count == len(logs) and not missing, line + "".join(f"; none has `{kind}`" for kind in sorted(missing))


def of_mistakes(target: Path) -> Iterator[tuple[bool, str]]:
    names = tomllib.loads(models.TABLE.read_text())["traces"]["mistakes"]
    tool = tlc.ROOT / "raft-testkit/mutants"
    mutants = tomllib.loads((tool / "mutants.toml").read_text())["mutants"]
    listed = {mutant["name"]: (number, mutant) for number, mutant in enumerate(mutants)}
    for name in names:
        if name not in listed:
            raise tlc.CannotCheck(f"{models.TABLE} names the mistake {name}, which {tool}/mutants.toml lacks")
    # This builds the program that has all mistakes.
    build = [os.environ.get("CARGO", "cargo"), "run", "--quiet", "--", "--target", str(target), "build"]
    subprocess.run(build, cwd=tool, env=os.environ | {"CARGO_TARGET_DIR": str(target / "mutants")}, check=True)
    directory = emptied(target / "specification/mistakes")
    logs = defaultdict[str, list[Path]](list)
    for name in names:
        number, mistake = listed[name]
        logs["GroupTrace" if kind_of(mistake) == KIND_OF_CORES else "ShardsTrace"].append(directory / f"{name}.steps")
        record_failure(target / "release/examples/mutant", number, mistake, directory / f"{name}.steps")
    for module, of_module in logs.items():
        for verdict in traces.follow(module, of_module, directory / module):
            result = f"is refused at `{verdict.refused['is']}`" if verdict.refused else f"is accepted: {verdict.log}"
            yield verdict.refused is not None, f"mistakes {verdict.log.stem} {result}"


def kind_of(mistake: dict[str, Any]) -> str:
    """The runner, as raft-testkit/mutants/runner.rs numbers them."""
    return "6" if "in_world" in mistake else "5" if "in_shards" in mistake else KIND_OF_CORES


def record_failure(program: Path, number: int, mistake: dict[str, Any], log: Path) -> None:
    """The run is the first that violates a rule of the testkit. The model is off: it would end the run earlier."""
    variables = os.environ | {"RAFT_MUTANT": str(number), "RAFT_SWARM_RULES": "without-model"}
    million_of_seeds = "2" if "with_bootstrap" in mistake else "1" if "with_witnesses" in mistake else "0"
    search = [SEARCH_SECONDS, kind_of(mistake), million_of_seeds, *mistake.get("needs", [])]
    found = subprocess.run([program, *search], env=variables, capture_output=True, text=True, check=True).stdout
    if not found:
        raise tlc.CannotCheck(f"no random run has found the mistake {mistake['name']} in {SEARCH_SECONDS} s")
    once = [str(program), "once", kind_of(mistake), found.split("\t")[0]]
    subprocess.run(once, env=variables | {"RAFT_STEP_LOG": str(log)}, capture_output=True, check=True)


def emptied(directory: Path) -> Path:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    return directory
