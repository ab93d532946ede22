#!/usr/bin/env python3
"""Compares api/CRATE.txt with the public API of each published crate, or rewrites these lists.

usage: listing.py TARGET_DIR check|write
"""

import difflib
import json
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

sys.dont_write_bytecode = True
from crates import ROOT, Crates, Json, is_hidden, items_of
from signatures import after_colon, bounds_of, function_of, generics_of, path_of, tagged, type_of, where_of

# The derived traits of `core`, and the auto traits, that are listed. The others differ between compilers.
COMPARISONS = {"Eq", "Hash", "Ord", "PartialEq", "PartialOrd"}
DERIVED_TRAITS = {"Clone", "Copy", "Debug", "Default", "Display", "Error", "From", *COMPARISONS}
AUTO_TRAITS = {"Send", "Sync"}


class Listing:
    """The API of one crate. An item is described at its shortest path, and its other paths are `use` lines."""

    def __init__(self, name: str, crate: Json) -> None:
        self.crate = crate
        self.paths: dict[int, list[str]] = defaultdict(list)
        self.entries: list[tuple[str, list[str]]] = []
        self.walk(name, crate["index"][str(crate["root"])])
        for id, paths in self.paths.items():
            item = crate["index"][str(id)]
            first, *others = sorted(paths, key=lambda path: (path.count("::"), path))
            self.entries.append((first, [self.heading(first, item), *indented(self.members(item))]))
            self.entries += [(path, [f"use {path} = {first}"]) for path in others]

    def lines(self) -> list[str]:
        return [line for _, lines in sorted(self.entries) for line in lines]

    def walk(self, path: str, module: Json) -> None:
        kind, inner = tagged(module["inner"])
        found = items_of(self.crate, inner["items"]) if kind == "module" else self.items(inner["variants"])
        for item in found:
            use = item["inner"].get("use")
            name = ("*" if use["is_glob"] else use["name"]) if use else item["name"]
            target = self.crate["index"].get(str(use["id"])) if use else item
            if not target or target["crate_id"] != 0:
                self.entries.append((f"{path}::{name}", [f"use {path}::{name} = {use['source']}{marks(item)}"]))
            elif name == "*":
                self.walk(path, target)
            else:
                self.paths[target["id"]].append(f"{path}::{name}")
                if "module" in target["inner"]:
                    self.walk(f"{path}::{name}", target)

    def items(self, ids: list[int]) -> list[Json]:
        return items_of(self.crate, ids, "default")

    def heading(self, name: str, item: Json) -> str:
        kind, it = tagged(item["inner"])
        match kind:
            case "function":
                text = function_of(name, it)
            case "constant" | "assoc_const" | "static":
                text = f"{'static' if kind == 'static' else 'const'} {name}: {type_of(it['type'])}"
            case "type_alias" | "assoc_type":
                value = f" = {type_of(it['type'])}" if it["type"] else ""
                text = f"type {name}{generics_of(it['generics'])}{after_colon(bounds_of(it.get('bounds', [])))}{value}"
            case "struct" | "enum" | "trait":
                rest = self.fields(it["kind"], "public") if kind == "struct" else ""
                rest += after_colon(bounds_of(it.get("bounds", [])))
                text = f"{kind} {name}{generics_of(it['generics'])}{rest}{where_of(it['generics'])}"
            case "variant":
                value = f" = {it['discriminant']['value']}" if it["discriminant"] else ""
                text = name + self.fields(it["kind"], "default") + value
            case "struct_field":
                text = f"{name}: {type_of(it)}"
            case "module" | "macro":
                text = f"{kind} {name}"
            case _:
                raise ValueError(f"scripts/api/listing.py does not know the {kind} {name}")
        return text + marks(item)

    def fields(self, shape: Json | str, visibility: str) -> str:
        """What follows the name of a struct or a variant. The public fields of a struct have lines of their own."""
        kind, it = tagged(shape)
        if kind == "tuple":
            fields = (items_of(self.crate, [id], visibility) for id in it)
            return f"({', '.join(type_of(field[0]['inner']['struct_field']) if field else '_' for field in fields)})"
        if kind == "struct":
            return f" {{ {', '.join(self.heading(field['name'], field) for field in self.items(it['fields']))} }}"
        if it is None:
            return ""
        has_private = it["has_stripped_fields"] or len(items_of(self.crate, it["fields"])) < len(it["fields"])
        return " { .. }" if has_private else " {}"

    def members(self, item: Json) -> Iterator[str]:
        """Fields and variants keep their order, because serde's forms depend on it."""
        kind, it = tagged(item["inner"])
        if kind == "struct" and "plain" in it["kind"]:
            yield from self.headings(items_of(self.crate, it["kind"]["plain"]["fields"]))
        elif kind == "enum":
            yield from self.headings(self.items(it["variants"]))
        elif kind == "trait":
            for member in sorted(self.items(it["items"]), key=lambda member: member["name"]):
                content = tagged(member["inner"])[1]
                yield self.heading(member["name"], member) + " (provided)" * bool(
                    content.get("has_body") or content.get("value")
                )
            # The types of this crate list their traits themselves.
            blocks = [block["inner"]["impl"] for block in self.items(it["implementations"])]
            others = [block for block in blocks if not self.local_items(block["for"], nested=False)]
            yield from sorted({self.impl(block) for block in others if self.is_public(block)})
        if kind in ("struct", "enum"):
            yield from self.impls(item, self.items(it["impls"]))

    def headings(self, items: list[Json]) -> list[str]:
        return [self.heading(item["name"], item) for item in items]

    def impls(self, owner: Json, items: list[Json]) -> Iterator[str]:
        names, traits = set(), set()
        inherent: dict[str, list[Json]] = defaultdict(list)
        for item in items:
            block = item["inner"]["impl"]
            if block["blanket_impl"] or not self.is_public(block):
                continue
            if not block["trait"]:
                is_plain = block["for"].get("resolved_path") and type_of(block["for"]) == owner["name"]
                inherent["" if is_plain else self.impl(block)] += items_of(self.crate, block["items"])
                continue
            name = path_of(block["trait"])
            origin = self.crate["paths"].get(str(block["trait"]["id"]), {"path": [""]})["path"][0]
            if block["is_synthetic"]:
                names |= {f"!{name}"} if block["is_negative"] and name in AUTO_TRAITS else set()
            elif "automatically_derived" in json.dumps(item["attrs"]):
                names |= {name} if origin != "core" or name.split("<")[0] in DERIVED_TRAITS else set()
            elif self.impl(block) == f"impl {name} for {owner['name']}":
                names.add(name)
            else:
                traits.add(self.impl(block))
        yield from [f"impl {', '.join(sorted(names))}"] if names else []
        yield from sorted(traits)
        for header, members in sorted(inherent.items()):
            lines = self.headings(sorted(members, key=lambda member: member["name"]))
            yield from [header, *indented(lines)] if header and lines else lines

    def impl(self, block: Json) -> str:
        trait = f"{path_of(block['trait'])} for " if block["trait"] else ""
        types = sorted(self.headings([it for it in self.items(block["items"]) if "assoc_type" in it["inner"]]))
        text = f"impl{generics_of(block['generics'])} {trait}{type_of(block['for'])}{where_of(block['generics'])}"
        return text + (f" {{ {'; '.join(types)} }}" if types else "")

    def is_public(self, block: Json) -> bool:
        return all(item["visibility"] == "public" for item in self.local_items([block["trait"], block["for"]]))

    def local_items(self, value: object, nested: bool = True) -> list[Json]:
        """The items of this crate that a type or a trait names, with `nested` also in its arguments."""
        if isinstance(value, list):
            return [item for part in value for item in self.local_items(part)]
        if not isinstance(value, dict):
            return []
        item = self.crate["index"].get(str(value.get("resolved_path", value).get("id")))
        found = [item] if item and item["crate_id"] == 0 else []
        return found + (self.local_items(list(value.values())) if nested else [])


def indented(lines: Iterable[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def marks(item: Json) -> str:
    found = {
        "non_exhaustive": any(it in ("non_exhaustive", "#[non_exhaustive]") for it in item["attrs"]),
        "doc(hidden)": is_hidden(item),
        "deprecated": bool(item["deprecation"]),
    }
    return "".join(f" #[{mark}]" for mark, is_set in found.items() if is_set)


def main() -> None:
    if len(sys.argv) != 3 or sys.argv[2] not in ("check", "write"):
        sys.exit(__doc__)
    crates, directory = Crates(ROOT, Path(sys.argv[1]), ("same-features",)), ROOT / "api"
    lists: dict[Path, list[str]] = {file: [] for file in directory.glob("*.txt")}
    for package, file in crates.files.items():
        lists[directory / f"{package}.txt"] = [
            f"// The public API of {package}, with all its features. `make api` writes this file.",
            *(f"feature {name}" for name in sorted(crates.packages[package]["features"])),
            *Listing(file.stem, crates.crates[file.stem]).lines(),
        ]
    differences: list[str] = []
    for file, lines in sorted(lists.items()):
        name, listed = f"api/{file.name}", file.read_text().splitlines() if file.exists() else []
        if sys.argv[2] == "check":
            differences += difflib.unified_diff(listed, lines, name, "the code", lineterm="")
        elif lines:
            file.write_text("\n".join(lines) + "\n")
        else:
            file.unlink()
    if differences:
        sys.exit("\n".join(differences) + "\nthe public API has changed (above): if you intend that, run `make api`")


if __name__ == "__main__":
    main()
