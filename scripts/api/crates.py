"""The published crates of a workspace, as rustdoc describes them in JSON."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

Json = dict[str, Any]
ROOT = Path(__file__).resolve().parents[2]
RUSTDOC_FLAGS = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items -Awarnings"


class Crates:
    """`further` are packages whose features count too, so that cargo reuses what it has compiled for them."""

    def __init__(self, workspace: Path, target: Path, further: tuple[str, ...] = ()) -> None:
        cargo, manifest = os.environ.get("CARGO", "cargo"), f"--manifest-path={workspace / 'Cargo.toml'}"
        metadata = json.loads(subprocess.check_output([cargo, "metadata", "--no-deps", "--format-version=1", manifest]))
        self.packages: dict[str, Json] = {it["name"]: it for it in metadata["packages"] if it["publish"] is None}
        subprocess.run(
            [cargo, "doc", "--locked", "--no-deps", "--lib", "--all-features", manifest, f"--target-dir={target}"]
            + [f"--package={name}" for name in (*self.packages, *further)],
            env=os.environ | {"RUSTDOC": str(ROOT / "scripts/api/rustdoc"), "RUSTDOCFLAGS": RUSTDOC_FLAGS},
            check=True,
        )
        self.files = {name: target / "doc" / f"{name.replace('-', '_')}.json" for name in self.packages}
        self.crates: dict[str, Json] = {file.stem: json.loads(file.read_text()) for file in self.files.values()}


def is_hidden(item: Json) -> bool:
    return "doc(hidden)" in json.dumps(item["attrs"])


def items_of(crate: Json, ids: list[int], visibility: str = "public") -> list[Json]:
    """Variants, impl blocks and the items of traits have the visibility `default`."""
    items = [crate["index"][str(id)] for id in ids if str(id) in crate["index"]]
    return [item for item in items if item["visibility"] == visibility]
