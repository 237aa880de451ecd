"""Checks that an OpenAPI document is valid and complete, and that its examples fit their schemas.

Usage: check_document.py DOCUMENT [VECTORS_DIRECTORY]

With the directory, it also checks the JSON of every test vector against the schema of its type.
"""

import json
import re
import sys
from collections import Counter
from pathlib import Path

import jsonschema_rs
import schemathesis

document = json.loads(Path(sys.argv[1]).read_text())
schemas = document["components"]["schemas"]
defects = []


def resolve(item):
    if "$ref" not in item:
        return item
    target = document
    for name in item["$ref"].split("/")[1:]:
        target = target[name]
    return resolve(target)


def validator(schema):
    return jsonschema_rs.Draft202012Validator({**schema, "components": {"schemas": schemas}})


def validate(place, checker, value):
    defects.extend(f"{place}: {error.instance_path}: {error.message[:300]}" for error in checker.iter_errors(value))


def check_unit(place, name, schema):
    """Reports a member or parameter whose name does not say whether it holds smallest units."""
    forms = [schema, schema.get("additionalProperties"), *schema.get("oneOf", []), *schema.get("allOf", [])]
    references = {form.get("$ref", "").split("/")[-1] for form in forms if isinstance(form, dict)}
    if bool(references & {"Amount", "SignedAmount"}) != name.endswith("_minor"):
        defects.append(f"{place} {name}: an amount in smallest units, and nothing else, must end in _minor")


def check_schema(place, schema):
    """Reports the parts of a schema that permit any value or any object, and its wrong examples."""
    resolve(schema)
    for name, member in schema.get("properties", {}).items():
        check_unit(place, name, member)
    is_any = not schema.keys() & {"$ref", "type", "oneOf", "anyOf", "allOf"}
    is_object = schema.get("type") in ("object", ["object", "null"])
    if is_any or is_object and not schema.keys() & {"properties", "additionalProperties"}:
        defects.append(f"{place}: the schema says nothing")
    for example in schema.get("examples", []) + ([schema["example"]] if "example" in schema else []):
        validate(f"{place}: example", validator(schema), example)
    parts = list(schema.get("properties", {}).items())
    parts += [(key, part) for key in ("oneOf", "anyOf", "allOf", "prefixItems") for part in schema.get(key, [])]
    parts += [(key, schema[key]) for key in ("items", "additionalProperties") if isinstance(schema.get(key), dict)]
    for name, part in parts:
        check_schema(f"{place}.{name}", part)


def check_message(place, message):
    for media_type, body in message.get("content", {}).items():
        check_schema(f"{place} {media_type}", body.get("schema", {}))
        examples = [resolve(example)["value"] for example in body.get("examples", {}).values()]
        examples += [body["example"]] if "example" in body else []
        if media_type.endswith("json") and not examples:
            defects.append(f"{place}: no example")
        for example in examples:
            validate(f"{place}: example", validator(body["schema"]), example)


def check_operations():
    ids = set()
    for path, item in document["paths"].items():
        for method, operation in item.items():
            place = f"{method} {path}"
            if operation["operationId"] in ids or not operation.get("summary"):
                defects.append(f"{place}: needs a summary and an id of its own")
            ids.add(operation["operationId"])
            for parameter in map(resolve, operation.get("parameters", [])):
                check_schema(f"{place} {parameter['name']}", parameter["schema"])
                check_unit(place, parameter["name"], parameter["schema"])
                if not parameter.get("description"):
                    defects.append(f"{place} {parameter['name']}: no description")
            check_message(f"{place} request", operation.get("requestBody", {}))
            for status, response in operation["responses"].items():
                if not resolve(response).get("description") or not (status in ("101", "204") or resolve(response).get("content")):
                    defects.append(f"{place} {status}: no description or no body")
                if "$ref" not in response:
                    check_message(f"{place} {status}", response)


def check_names():
    """Reports the names that generators would give to two types, which then do not compile."""
    ids = [operation["operationId"] for item in document["paths"].values() for operation in item.values()]
    names = [*schemas, *document["components"]["responses"], *(id + end for id in ids for end in ("response", "params"))]
    counts = Counter(re.sub("[^a-z0-9]", "", name.lower()) for name in [*names, "client"])
    defects.extend(f"{name}: the name of {count} types" for name, count in counts.items() if count > 1)


def check_vectors(directory):
    encodings = json.loads((directory / "encoding.json").read_text())
    proofs = json.loads((directory / "proofs.json").read_text())
    values = [(it["type"], it["name"], it["json"]) for it in encodings if it["type"] in schemas]
    values += [("Genesis", chain, genesis) for chain, genesis in proofs["geneses"].items()]
    values += [("ProofFile", it["name"], it["file"]) for it in proofs["vectors"]]
    validators = {name: validator(schemas[name]) for name in {name for name, _, _ in values}}
    assert {"SignedTransaction", "Operation", "Record", "ProofFile"} <= validators.keys()
    for type_name, name, value in values:
        validate(f"vector {type_name} '{name}'", validators[type_name], value)


schemathesis.openapi.from_dict(document).validate()
for name, schema in schemas.items():
    check_schema(name, schema)
for name, response in document["components"]["responses"].items():
    check_message(name, response)
check_operations()
check_names()
if len(sys.argv) > 2:
    check_vectors(Path(sys.argv[2]))
sys.exit("\n".join(defects) or None)
