#!/usr/bin/env python3
"""Checks the specifications with TLC, and the code against them. docs/internals/specification.md describes the parts.

usage: check.py TARGET_DIR [PART | NAME]...

A PART is one of: exhaustive guard simulation traces mistakes. A NAME is that of one check in specification/checks.toml.
Without either, all parts run. The word `tools` only checks that TLC is there.
What TLC has read and written stays in the directory `specification` of TARGET_DIR.
"""

import os
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True

import models
import runs
import tlc

PARTS = ("exhaustive", "guard", "simulation", "traces", "mistakes")


def main(arguments: list[str]) -> int:
    if not arguments:
        sys.exit(__doc__)
    target, selected = Path(arguments[0]).resolve(), set(arguments[1:] or PARTS)
    try:
        tlc.class_path()
        if selected == {"tools"}:
            return 0
        checks = list(models.checks())
        unknown = selected - {*PARTS, *(check.name for check in checks)}
        if unknown:
            raise tlc.CannotCheck(f"{min(unknown)!r} is no part, and no check in {models.TABLE}")
        failed = passed = 0
        for passes, line in results(target, selected, checks):
            print("ok    " if passes else "FAILED", line, flush=True)
            passed, failed = passed + passes, failed + (not passes)
    except (tlc.CannotCheck, tomllib.TOMLDecodeError, subprocess.CalledProcessError) as error:
        print(f"the specification is not checked: {error}", file=sys.stderr)
        return 2
    print(f"\n{passed} passed, {failed} failed")
    return 1 if failed else 0


def results(target: Path, selected: set[str], checks: list[models.Check]) -> Iterator[tuple[bool, str]]:
    directory = target / "specification"
    chosen = [check for check in checks if {check.part, check.name} & selected]
    # Each has one core, so that its counts and its counterexample are the same in each run.
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        try:
            yield from pool.map(lambda check: check.run(directory), chosen)
        finally:
            pool.shutdown(cancel_futures=True)
    if "traces" in selected:
        yield from runs.of_the_code(target)
    if "mistakes" in selected:
        yield from runs.of_mistakes(target)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
