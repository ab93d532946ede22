"""Writes the types, bounds and signatures of rustdoc's JSON as Rust.

A path is reduced to its last name: the rest depends on imports, and on where a compiler's library defines the item.
"""

from collections.abc import Iterable
from typing import Any

from crates import Json


def tagged(value: Json | str) -> tuple[str, Any]:
    """The variant of an enum in JSON, and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


def type_of(value: Json | str) -> str:
    kind, it = tagged(value)
    match kind:
        case "resolved_path":
            return path_of(it)
        case "generic" | "primitive":
            return "!" if it == "never" else str(it)
        case "tuple":
            return f"({', '.join(map(type_of, it))}{',' * (len(it) == 1)})"
        case "slice":
            return f"[{type_of(it)}]"
        case "array":
            return f"[{type_of(it['type'])}; {it['len']}]"
        case "borrowed_ref":
            lifetime = f"{it['lifetime']} " if it["lifetime"] else ""
            return f"&{lifetime}{'mut ' * it['is_mutable']}{type_of(it['type'])}"
        case "raw_pointer":
            return f"*{'mut' if it['is_mutable'] else 'const'} {type_of(it['type'])}"
        case "impl_trait":
            return f"impl {bounds_of(it)}"
        case "dyn_trait":
            traits = [binder_of(each["generic_params"]) + path_of(each["trait"]) for each in it["traits"]]
            return "dyn " + " + ".join(filter(None, [*traits, it["lifetime"]]))
        case "function_pointer":
            return f"{binder_of(it['generic_params'])}fn{parameters_of(it['sig'])}"
        case "qualified_path":
            owner, trait = type_of(it["self_type"]), path_of(it["trait"]) if it["trait"] else ""
            return (f"<{owner} as {trait}>" if trait else owner) + f"::{it['name']}{arguments_of(it['args'])}"
    raise ValueError(f"scripts/api/signatures.py does not know the type {value}")


def path_of(path: Json) -> str:
    return str(path["path"]).split("::")[-1] + arguments_of(path["args"])


def arguments_of(arguments: Json | None) -> str:
    if not arguments:
        return ""
    kind, it = tagged(arguments)
    if kind == "parenthesized":
        return f"({', '.join(map(type_of, it['inputs']))}){output_of(it)}"
    return angled([*map(term_of, it["args"]), *map(constraint_of, it["constraints"])])


def term_of(term: Json) -> str:
    kind, it = tagged(term)
    return type_of(it) if kind == "type" else str(it if kind == "lifetime" else it["expr"])


def constraint_of(constraint: Json) -> str:
    kind, it = tagged(constraint["binding"])
    return str(constraint["name"]) + (f" = {term_of(it)}" if kind == "equality" else f": {bounds_of(it)}")


def bounds_of(bounds: list[Json]) -> str:
    def bound_of(kind: str, it: Json) -> str:
        if kind == "trait_bound":
            modifier = "?" if it["modifier"] == "maybe" else ""
            return binder_of(it["generic_params"]) + modifier + path_of(it["trait"])
        return str(it) if kind == "outlives" else f"use<{', '.join(tagged(each)[1] for each in it)}>"

    return " + ".join(bound_of(*tagged(bound)) for bound in bounds)


def after_colon(text: str) -> str:
    return f": {text}" if text else ""


def binder_of(parameters: list[Json]) -> str:
    return f"for{generics_of({'params': parameters})} " if parameters else ""


def generics_of(generics: Json) -> str:
    parts = []
    for parameter in generics["params"]:
        name, (kind, it) = parameter["name"], tagged(parameter["kind"])
        if kind == "lifetime":
            parts.append(name + after_colon(" + ".join(it["outlives"])))
        elif kind == "const":
            parts.append(f"const {name}: {type_of(it['type'])}" + (f" = {it['default']}" if it["default"] else ""))
        elif not it["is_synthetic"]:
            default = f" = {type_of(it['default'])}" if it["default"] else ""
            parts.append(name + after_colon(bounds_of(it["bounds"])) + default)
    return angled(parts)


def where_of(generics: Json) -> str:
    parts = []
    for kind, it in map(tagged, generics["where_predicates"]):
        if kind == "lifetime_predicate":
            parts.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
        else:
            parts.append(f"{binder_of(it['generic_params'])}{type_of(it['type'])}: {bounds_of(it['bounds'])}")
    return f" where {', '.join(parts)}" if parts else ""


def output_of(signature: Json) -> str:
    return f" -> {type_of(signature['output'])}" if signature["output"] else ""


def parameters_of(signature: Json) -> str:
    """Without their names, which no caller depends on."""

    def parameter_of(name: str, text: str) -> str:
        if name != "self":
            return text
        return text.replace("Self", "self") if text.endswith("Self") else f"self: {text}"

    parameters = (parameter_of(name, type_of(it)) for name, it in signature["inputs"])
    return f"({', '.join(parameters)}){output_of(signature)}"


def function_of(name: str, function: Json) -> str:
    qualifiers = "".join(f"{word} " for word in ("const", "async", "unsafe") if function["header"][f"is_{word}"])
    generics = function["generics"]
    return f"{qualifiers}fn {name}{generics_of(generics)}{parameters_of(function['sig'])}{where_of(generics)}"
