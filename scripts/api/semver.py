#!/usr/bin/env python3
"""Checks the API of the published crates against the last release in scripts/releases.txt.

cargo-semver-checks looks at one crate at a time. It takes an item that has moved to another crate, and is re-exported,
for a removed one, and it misses a re-export that was removed. So this script follows the re-exports itself: each
public path of the release must compile, and each type must still have its members.

usage: semver.py WORK_DIR    (`make semver` selects the Rust version whose JSON the tool reads)
"""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

sys.dont_write_bytecode = True
from crates import ROOT, Crates, Json, items_of

# The old paths are checked in place of these lints.
PATH_LINTS = re.compile(
    r"(declarative_macro|enum|function|module|pub_module_level_const|pub_static|struct|trait)_missing"
)
# Each new setting of the server is a field of this struct; docs/reference/versioning.md states that.
PERMITTED = re.compile(r"^  field Settings\.\w+ in raft-server/operations/src/config/settings\.rs.*$", re.MULTILINE)


class Api(Crates):
    """The public paths of the crates."""

    def __init__(self, workspace: Path, target: Path) -> None:
        super().__init__(workspace, target)
        self.definitions = {
            (summary["kind"], *summary["path"]): (crate, crate["index"][id])
            for crate in self.crates.values()
            for id, summary in crate["paths"].items()
            if summary["crate_id"] == 0 and id in crate["index"]
        }

    def features(self) -> set[str]:
        return {
            f"feature {name}/{feature}" for name, package in self.packages.items() for feature in package["features"]
        }

    def paths(self) -> dict[str, set[str]]:
        """Each public path, with the members of its item."""
        found: dict[str, set[str]] = {}
        for name, crate in self.crates.items():
            for path, members in self.walk(name, crate, crate["index"][str(crate["root"])]):
                found.setdefault(path, set()).update(members)
        return found

    def walk(self, path: str, crate: Json, module: Json) -> Iterator[tuple[str, set[str]]]:
        for item in items_of(crate, module["inner"].get("module", {}).get("items", [])):
            use = item["inner"].get("use")
            name = use["name"] if use else item["name"]
            found = self.definition(crate, use["id"]) if use else (crate, item)
            if not name:
                continue
            if not (use and use["is_glob"]):
                yield f"{path}::{name}", set(members(*found)) if found else set()
            if found:
                yield from self.walk(path if use and use["is_glob"] else f"{path}::{name}", *found)

    def definition(self, crate: Json, id: int | None) -> tuple[Json, Json] | None:
        """The item that is re-exported, unless it belongs to a crate of another project."""
        if str(id) in crate["index"]:
            return crate, crate["index"][str(id)]
        summary = crate["paths"].get(str(id))
        return self.definitions.get((summary["kind"], *summary["path"])) if summary else None


def members(crate: Json, item: Json) -> Iterator[str]:
    """The names of the fields, variants, methods and constants of an item, and of the traits that it implements."""
    ((kind, inner),) = item["inner"].items()
    if kind not in ("struct", "enum", "trait"):
        return
    fields = inner["kind"]["plain"]["fields"] if kind == "struct" and "plain" in inner["kind"] else []
    found = items_of(crate, fields) + items_of(crate, inner.get("variants", inner.get("items", [])), "default")
    for block in (it["inner"]["impl"] for it in items_of(crate, inner.get("impls", []), "default")):
        if not block["trait"]:
            found += items_of(crate, block["items"])
        elif not block["is_negative"] and not block["blanket_impl"] and is_foreign(crate, block["trait"]):
            yield "impl " + block["trait"]["path"].split("::")[-1]
    yield from (member["name"] for member in found)


def is_foreign(crate: Json, trait: Json) -> bool:
    """Whether users can name a trait of another crate. rustdoc also lists an unstable one."""
    return str(trait["id"]) not in crate["index"] and not trait["path"].endswith(("Freeze", "StructuralPartialEq"))


def failed_lints(name: str, old: Api, new: Api) -> list[str]:
    run = subprocess.run(
        ["cargo", "semver-checks", "--release-type=minor", "--color=never"]
        + [f"--baseline-rustdoc={old.files[name]}", f"--current-rustdoc={new.files[name]}"],
        capture_output=True,
        text=True,
        check=False,
    )
    failures = re.findall(r"^--- failure (\w+):(.*?)(?=^--- |\Z)", run.stdout, re.MULTILINE | re.DOTALL)
    checks = re.search(r"(\d+) checks:", run.stderr)
    if not checks or (run.returncode != 0 and not failures):
        return [f"{name}: cargo-semver-checks has failed:\n{run.stderr}"]
    print(f"{name}: {checks[1]} checks of cargo-semver-checks", flush=True)
    return [f"{name}: {lint}:{text}" for lint, text in failures if not is_permitted(lint, text)]


def is_permitted(lint: str, text: str) -> bool:
    if lint == "constructible_struct_adds_field":
        return PERMITTED.sub("", text).rstrip().endswith("Failed in:")
    return PATH_LINTS.fullmatch(lint) is not None


def compile_paths(paths: list[str], new: Api, project: Path) -> bool:
    (project / "src").mkdir(parents=True, exist_ok=True)
    lines = ["[workspace]", "[package]", 'name = "released-paths"', 'edition = "2024"', "[dependencies]"]
    for name, package in new.packages.items():
        directory = json.dumps(str(Path(package["manifest_path"]).parent))
        lines.append(f"{name} = {{ path = {directory}, features = {json.dumps(list(package['features']))} }}")
    (project / "Cargo.toml").write_text("\n".join(lines) + "\n")
    (project / "src/lib.rs").write_text("#![allow(warnings)]\n" + "".join(f"use {path} as _;\n" for path in paths))
    shutil.copy(ROOT / "Cargo.lock", project)
    return subprocess.call(["cargo", "check", "--quiet", f"--manifest-path={project / 'Cargo.toml'}"]) == 0


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    work = Path(sys.argv[1])
    version, commit, _ = (ROOT / "scripts/releases.txt").read_text().splitlines()[-1].split()
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit], stdout=subprocess.PIPE, check=False)
    if archive.returncode != 0:
        sys.exit(f"release {version} (commit {commit}) is not in this clone: git fetch --unshallow")
    (work / commit).mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "--extract", "--directory", work / commit], input=archive.stdout, check=True)
    # In one target directory, cargo would confuse two crates with the same name and version.
    old = Api(work / commit, work / commit / "target")
    new = Api(ROOT, Path(os.environ["CARGO_TARGET_DIR"]))

    old_paths, new_paths = old.paths(), new.paths()
    problems = [f"{name} is gone" for name in sorted(old.packages.keys() - new.packages.keys())]
    problems += [f"{feature} is gone" for feature in sorted(old.features() - new.features())]
    for path, expected in old_paths.items():
        problems += [f"{path} lacks {member}" for member in sorted(expected - new_paths.get(path, set()))]
    for name in sorted(old.packages.keys() & new.packages.keys()):
        problems += failed_lints(name, old, new)
    if not old_paths or not compile_paths(sorted(old_paths), new, work / "paths"):
        problems.append("the paths of the release do not compile (above)")
    if problems:
        sys.exit("\n".join(problems) + f"\nprograms that were written for release {version} would break")
    count = sum(map(len, old_paths.values()))
    print(f"the {len(old_paths)} public paths of release {version} compile, and have their {count} members")


if __name__ == "__main__":
    main()
