#!/usr/bin/env python3
"""Prints a line for each trial of acceptance.sh: its name, a digest of what it depends on, and a stamp.

usage: acceptance_digest.py TRIAL...

The digest covers files of the working tree that git does not ignore, the toolchain, and variables. The stamp covers
the times of those files, so it also shows a change that was undone. In doubt, add a dependency: one too many only
repeats a trial.
"""

import hashlib
import os
import re
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from typing import Any


@dataclass(frozen=True)
class Inputs:
    """What a trial depends on. Each field has words that spaces separate."""

    # Directories of packages. The packages that they depend on are added, and tests and examples are left out.
    packages: str
    # Patterns of files and directories.
    paths: str
    # Patterns of names of variables.
    variables: str = ""


def with_etcd(paths: str, variables: str = "") -> Inputs:
    return Inputs("raft-server", f"scripts/etcd {paths}", f"SERVER ETCD_* GO* {variables}")


def with_machines(paths: str, variables: str = "", packages: str = "") -> Inputs:
    return Inputs(f"raft-server {packages}", f"scripts/operations scripts/etcd {paths}", f"SERVER {variables}")


# With `cargo build --workspace`, each manifest can turn on features of the program that is built.
MANIFESTS = "*/Cargo.toml"
TRIALS = {
    "kubernetes": with_etcd("", "KUBERNETES_BIN"),
    "on-kubernetes": with_etcd("", "KUBERNETES_BIN CNI_PATH"),
    "patroni": with_etcd("scripts/etcd/patroni*", "POSTGRESQL_BIN"),
    "etcd-compare": with_etcd("scripts/etcd/compare*", "PARTS REQUESTS SEED EXTRA_WRITE"),
    "etcd-migration": with_etcd("", "TESTS SEED"),
    "etcd-deployments": with_etcd("", "KUBERNETES_BIN"),
    "etcd-live-move": with_etcd("", "KUBERNETES_BIN"),
    "etcd-clients": with_etcd("scripts/etcd/clients*", "CLIENTS PYTEST_*"),
    "etcd-go": with_etcd("", "PARTS TESTS"),
    "etcd-robustness": with_etcd("", "TESTS"),
    "etcd-suites": with_etcd("scripts/etcd/suites*", "TESTS JOBS"),
    "chaos": Inputs("raft-server bench", f"scripts/chaos.sh scripts/releases.txt scripts/etcd/go {MANIFESTS}",
                    "SERVER RELEASED_PROGRAM GO*"),
    "witnesses": Inputs("raft-server bench", MANIFESTS, "SERVER BENCH_ARGS"),
    "guard": Inputs("raft-server bench/peers bench/groups", "scripts/guard.sh scripts/releases.txt"),
    "narrow-link": Inputs("raft-server", "scripts/narrow_link.sh", "SERVER"),
    "swarm": Inputs("raft-testkit", MANIFESTS, "SEEDS"),
    "incidents": with_machines(f"scripts/operations/incidents.py {MANIFESTS}", packages="raft-testkit"),
    "runbooks": with_machines("scripts/operations/runbooks.py docs/operating/runbooks.md docs/operating/upgrades.md "
                              "scripts/releases.txt", "RELEASED_PROGRAM"),
    "alerts": with_machines("scripts/operations/alerts.py raft-server/monitoring"),
    # It runs tests of the testkit and of the server.
    "mutants-listed": Inputs("", f"raft-* scripts/same-features {MANIFESTS}", "CLIENT_* KV_*"),
    "specification": Inputs("raft-testkit", f"specification scripts/specification raft-testkit/mutants {MANIFESTS}",
                            "TLA_TOOLS ONLY"),
}
EVERY_TRIAL = Inputs(
    "",
    "Makefile Cargo.toml Cargo.lock .cargo rust-toolchain* scripts/acceptance* scripts/accelerator scripts/builds.sh "
    "scripts/debian.sh scripts/go.sh scripts/prebuilt_rocksdb.sh scripts/prerequisites.sh scripts/tools.sh",
    "RAFT_* RUSTC RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_RUSTFLAGS CARGO_BUILD_TARGET CARGO_PROFILE_* "
    "CARGO_TARGET_*_RUSTFLAGS CC CXX CFLAGS CXXFLAGS ROCKSDB_* OPENSSL_* ACCELERATE LD_PRELOAD",
)
# No other script uses these, so only a trial that names the same pattern depends on them.
PRIVATE_PATHS = (
    "scripts/etcd/patroni*", "scripts/etcd/compare*", "scripts/etcd/clients*", "scripts/etcd/suites*",
    "scripts/operations/incidents.py", "scripts/operations/runbooks.py", "scripts/operations/alerts.py",
)
# The content of these programs counts, not their path.
PROGRAM_VARIABLES = ("SERVER", "RELEASED_PROGRAM")
NOT_COMPILED = ("tests", "examples", "benches", "README.md")


def main(trials: list[str]) -> None:
    if not trials or not set(trials) <= TRIALS.keys():
        sys.exit(f"usage: {sys.argv[0]} TRIAL..., each one of: {' '.join(TRIALS)}")
    os.chdir(Path(__file__).resolve().parent.parent)
    for trial in trials:
        files = {path: path for path in sources(TRIALS[trial])}
        values = variables(TRIALS[trial])
        files |= {f"${name}": values.pop(name) for name in PROGRAM_VARIABLES if name in values}
        states = {name: state(path) for name, path in sorted(files.items())}
        contents = [(name, content) for name, (content, _) in states.items()]
        print(trial, digest((trial, contents, values, toolchain(), make_modes())), digest(states))


def sources(inputs: Inputs) -> list[str]:
    patterns = f"{EVERY_TRIAL.paths} {inputs.paths}".split()
    named = matcher(patterns)
    private = matcher([pattern for pattern in PRIVATE_PATHS if pattern not in patterns])
    packages = with_dependencies(inputs.packages.split())
    return [path for path, package in tree().items()
            if package in packages or (named.fullmatch(path) and not private.fullmatch(path))]


def matcher(patterns: list[str]) -> re.Pattern[str]:
    alternatives = "|".join(re.escape(pattern).replace(r"\*", ".*") for pattern in patterns)
    return re.compile(f"({alternatives})(/.*)?", re.DOTALL)


@cache
def tree() -> dict[str, str | None]:
    """Each file of the working tree, and the directory of the package into which it may be compiled."""
    listed = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    paths = [path for path in listed if os.path.isfile(path) and "/__pycache__/" not in path]
    packages = {os.path.dirname(path) for path in paths if path.endswith("/Cargo.toml")}
    return {path: package_of(path, packages) for path in paths}


def package_of(path: str, packages: set[str]) -> str | None:
    while path:
        path, name = os.path.split(path)
        if path in packages:
            return None if name in NOT_COMPILED else path
    return None


def with_dependencies(packages: list[str]) -> set[str]:
    """Optional dependencies count, and those of tests do not."""
    found: set[str] = set()
    shared = manifest(".")["workspace"]["dependencies"]
    while packages:
        package = packages.pop()
        if package in found:
            continue
        found.add(package)
        for table in [manifest(package), *manifest(package).get("target", {}).values()]:
            for name, entry in [*table.get("dependencies", {}).items(), *table.get("build-dependencies", {}).items()]:
                is_shared = isinstance(entry, dict) and entry.get("workspace")
                base, declaration = (".", shared[name]) if is_shared else (package, entry)
                if isinstance(declaration, dict) and "path" in declaration:
                    packages.append(os.path.normpath(f"{base}/{declaration['path']}"))
    return found


@cache
def manifest(directory: str) -> dict[str, Any]:
    return tomllib.loads(Path(directory, "Cargo.toml").read_text(encoding="utf-8"))


def variables(inputs: Inputs) -> dict[str, str]:
    patterns = f"{EVERY_TRIAL.variables} {inputs.variables}".split()
    values = {name: value for name, value in sorted(os.environ.items())
              if any(fnmatchcase(name, pattern) for pattern in patterns)}
    return {name: value for name, value in values.items() if value or name not in PROGRAM_VARIABLES}


@cache
def state(path: str) -> tuple[str, int]:
    """The content of a file with its right to be executed, and the time of its last change. Links are followed."""
    status = os.stat(path)
    with open(path, "rb") as file:
        return f"{hashlib.file_digest(file, 'sha256').hexdigest()} {status.st_mode & 0o100}", status.st_ctime_ns


@cache
def toolchain() -> list[str]:
    return [output(*(os.environ.get(variable) or program).split(), flag)
            for variable, program, flag in [("RUSTC", "rustc", "-vV"), ("CARGO", "cargo", "-V"),
                                            ("CXX", "c++", "--version")]]


def make_modes() -> list[str]:
    """The flags with which make reports success for a recipe that has failed or has not run."""
    letters = os.environ.get("MAKEFLAGS", "").split(" ")[0]
    return sorted(set(letters) & set("inqt")) if letters.isalpha() else []


def output(*command: str) -> str:
    return os.fsdecode(subprocess.run(command, check=True, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL).stdout)


def digest(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:32]


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except (OSError, subprocess.CalledProcessError, tomllib.TOMLDecodeError) as error:
        sys.exit(f"cannot tell what the trials depend on: {error}")
