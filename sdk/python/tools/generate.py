"""Generates the SDK's types, schema and plain builders from `spec/types.json` and `builders.json`.

`cargo xtask types` runs this. It needs only the standard library.
"""

import json
import keyword
import re
from pathlib import Path
from typing import Any

PACKAGE = Path(__file__).resolve().parents[1] / "src" / "kanjo"
DESCRIPTION = PACKAGE.parents[3] / "spec" / "types.json"
BUILDERS = PACKAGE.parents[2] / "builders.json"

HEAD = '''"""The values of the ledger and of the HTTP API. `kanjo.codec` encodes them.

Generated from spec/types.json by `cargo xtask types`; do not edit.

Amounts are integers in smallest units. Hashes, ids and keys are strings in their text forms. A
variant of an enum is a string if it has no content, and otherwise a class.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from collections.abc import Sequence as List
from dataclasses import dataclass
from typing import Literal, TypeAlias
'''
BUILDERS_HEAD = '''"""The methods that only put their arguments into an operation.

Generated from sdk/builders.json by `cargo xtask types`; do not edit.
"""

from __future__ import annotations

from collections.abc import Mapping  # noqa: F401, RUF100
from collections.abc import Sequence as List
from datetime import datetime
from typing import Unpack

from . import types as t
from .operations import Amount, Day, LabelOptions, Operations, Options, TokenRef, milliseconds


class PlainOperations[R](Operations[R]):
    """All operations of an `Account` or a `TransactionBuilder`."""
'''
#: The type that callers pass for each form of parameter, and its conversion to the field.
FORMS = {
    "token": ("TokenRef", "self.kanjo.token({}).id"),
    "amount": ("Amount", "self.kanjo.token(token).to_units({})"),
    "time": ("datetime", "milliseconds({})"),
    "day": ("Day", "str({})"),
    "time_zone": ("str", "self.kanjo.time_zone_rule({})"),
}
DECORATOR = "@dataclass(frozen=True, kw_only=True, slots=True)"
AMOUNTS = ("Amount", "SignedAmount")


def annotation(shape: Any) -> str:
    """Returns the Python type of a type expression."""
    match shape:
        case {"option": inner}:
            return f"{annotation(inner)} | None"
        case {"list": item}:
            return f"List[{annotation(item)}]"
        case {"map": value}:
            return f"Mapping[str, {annotation(value)}]"
        case {"tuple": items}:
            return f"tuple[{', '.join(map(annotation, items))}]"
        case {"bytes": _}:
            return "bytes"
        case "string":
            return "str"
        case "bool" | "bytes":
            return str(shape)
    return "int" if shape[0].islower() else str(shape)


def default(field: Any) -> str:
    """Returns the expression of a field's default."""
    shape, value = field["type"], field["default"]
    if isinstance(value, dict):
        return f"dataclasses.field(default_factory={shape if isinstance(shape, str) else 'dict'})"
    if shape in (*AMOUNTS, "wide_u64", "wide_i64"):
        return str(value)
    if shape == "bytes":
        return repr(bytes.fromhex(value))
    return "()" if value == [] else repr(value)


def attribute(name: str) -> str:
    """Returns the Python name of a field."""
    return name + "_" * keyword.iskeyword(name)


def class_lines(name: str, doc: str, fields: list[Any]) -> list[str]:
    """Returns a dataclass, and stores the Python name of each field in its description."""
    lines = ["", DECORATOR, f"class {name}:", f"    {json.dumps(doc, ensure_ascii=False)}"]
    for field in fields:
        field["attribute"] = attribute(field["name"])
        line = f"    {field['attribute']}: {annotation(field['type'])}"
        line += f" = {default(field)}" if "default" in field else ""
        lines.append(line + (f"  # {field['doc']}" if field.get("doc") else ""))
    return lines


def enum_lines(name: str, definition: Any, names: set[str]) -> list[str]:
    """Returns the classes and the union of an enum, and stores each variant's class name."""
    lines, classes, literals = [], [], []
    for variant in definition["variants"]:
        if "fields" not in variant and "type" not in variant:
            literals.append(json.dumps(variant["name"]))
            continue
        if "tag" in definition and "type" in variant:
            variant["class"] = variant["type"]
        else:
            variant["class"] = name + variant["name"].title().replace("_", "")
            if variant["class"] in names:
                variant["class"] += "Variant"
            fields = variant.get("fields", [{"name": "value", "type": variant.get("type")}])
            lines += class_lines(variant["class"], variant["doc"], fields)
        classes.append(variant["class"])
    if len(set(classes)) < len(classes):
        raise ValueError(f"two variants of {name} have the same type")
    members = [f"Literal[{', '.join(literals)}]"] * bool(literals) + classes
    return [*lines, "", f"{name}: TypeAlias = {' | '.join(members)}  # {definition['doc']}"]


def parameter_parts(parameter: Any) -> tuple[str, str]:
    """Returns the declaration of a builder's parameter, and the expression of its field."""
    name = attribute(parameter["name"])
    plain = annotation(parameter["type"]).removesuffix(" | None")
    plain = re.sub(r"\b(?!List\b|Mapping\b)[A-Z]", r"t.\g<0>", plain)
    conversion = "tuple({})" if plain.startswith("List[") else "{}"
    kind, conversion = FORMS.get(parameter["form"], (plain, conversion))
    value = conversion.format(name)
    match parameter:
        case {"own": own}:
            fallback = f"self.{own}"
        case {"default": None}:
            fallback = "None"
        case {"default": dict()}:
            fallback = "{}" if plain.startswith("Mapping[") else f"{plain}()"
        case {"default": units, "form": "amount"}:
            return f"{name}: {kind} = {units!r}", value
        case {"default": _}:
            return f"{name}: {kind} = {default(parameter)}", value
        case _:
            return f"{name}: {kind}", value
    if (fallback, value) != ("None", name):
        value = f"{fallback} if {name} is None else {value}"
    return f"{name}: {kind} | None = None", value


def builder_lines(name: str, builder: Any, definitions: Any) -> list[str]:
    """Returns the method of a plain builder. `enum_lines` must have named the classes."""

    def construct(enum: str, variant: str, arguments: str) -> str:
        found = next(it for it in definitions[enum]["variants"] if it["name"] == variant)
        return f"t.{found['class']}({arguments})" if "class" in found else repr(variant)

    declarations, docs, arguments = [], [], "\n"
    for parameter in builder["parameters"]:
        declaration, value = parameter_parts(parameter)
        own = f" Default: the author's {parameter['own']}." if "own" in parameter else ""
        declarations.append(declaration)
        docs.append(f"            {attribute(parameter['name'])}: {parameter['doc']}{own}")
        arguments += f"            {attribute(parameter['field'])}={value},\n"
    operation = construct(builder["enum"], builder["variant"], arguments + " " * 8)
    if "wrapper" in builder:
        operation = construct("Operation", builder["wrapper"], f"operation={operation}")
    options = f"**options: Unpack[{'LabelOptions' if builder['can_be_labelled'] else 'Options'}]"
    signature = ["self", "*", *declarations, options] if declarations else ["self", options]
    return [
        f"\n    def {attribute(name)}(",
        *(f"        {it}," for it in signature),
        "    ) -> R:",
        f'        """{builder["doc"]}\n\n        Args:',
        *docs,
        '        """',
        f"        operation = {operation}",
        "        return self.add(operation, **options)",
    ]


def without_docs(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: without_docs(member) for name, member in value.items() if name != "doc"}
    return [without_docs(item) for item in value] if isinstance(value, list) else value


def generate() -> dict[Path, str]:
    """Returns the contents of the generated files."""
    description = json.loads(DESCRIPTION.read_text(encoding="utf-8"))
    definitions = description["types"] | description["api"]
    lines = HEAD.splitlines()
    for name, definition in definitions.items():
        if definition["kind"] == "struct":
            lines += class_lines(name, definition["doc"], definition["fields"])
        elif definition["kind"] == "enum":
            lines += enum_lines(name, definition, set(definitions))
        else:
            target = "int" if name in AMOUNTS else annotation(definition.get("type", "string"))
            # `Array` precedes `Value`, which it contains.
            target = target.replace("[Value]", '["Value"]')
            lines.append(f"{name}: TypeAlias = {target}  # {definition['doc']}")
    for code in definitions["ResultCode"]["variants"] + definitions["Refusal"]["variants"]:
        code["message"] = code["doc"]
    records = {variant["name"]: variant for variant in definitions["Record"]["variants"]}
    for name, table in description["tables"].items():
        key = [(".".join(map(attribute, it["path"])), it["type"]) for it in table.get("key", [])]
        records[table["record"]] |= {"table": name, "key": key}
    schema = ",\n".join(
        f'"{name}":{json.dumps(without_docs(definition), separators=(",", ":"))}'
        for name, definition in definitions.items()
    )
    methods = BUILDERS_HEAD.splitlines()
    for name, builder in json.loads(BUILDERS.read_text(encoding="utf-8")).items():
        methods += builder_lines(name, builder, definitions)
    return {
        PACKAGE / "types.py": "\n".join(lines) + "\n",
        PACKAGE / "_plain_operations.py": "\n".join(methods) + "\n",
        PACKAGE / "schema.json": f"{{\n{schema}\n}}\n",
    }


if __name__ == "__main__":
    for path, text in generate().items():
        path.write_text(text, encoding="utf-8")
