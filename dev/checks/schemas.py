"""Called by dev/checks/manifests: holds deployments against the schemas of those who take them.

    schemas.py OPERATOR KUBERNETES... AZURE...

OPERATOR is the folder with the Prometheus Operator's definitions, KUBERNETES are .yaml files, AZURE
Resource Manager templates (.json). What no schema knows is an error, as a misspelt key is.
"""

import json
import sys
from enum import Enum
from pathlib import Path
from typing import Literal, Required, Union, get_args, get_origin, get_type_hints

import yaml
from azure.mgmt.appcontainers import models, types
from jsonschema import Draft202012Validator
from kubernetes_validate import ValidationError, validate
from typing_extensions import is_typeddict

KUBERNETES = "1.36"
AZURE = "2026-07-01"  # what the models of azure-mgmt-appcontainers describe
PLAIN = {str: "string", bool: "boolean", int: "integer", float: "number"}


def strict(schema):
    """A custom resource's schema, by which a key that it does not have is a mistake."""
    if isinstance(schema, list):
        return [strict(part) for part in schema]
    if not isinstance(schema, dict):
        return schema
    closed = {key: strict(part) for key, part in schema.items()}
    if isinstance(schema.get("properties"), dict):
        closed.setdefault("additionalProperties", False)
    return closed


def schema_of(hint):
    """The JSON schema of one of Azure's types, which are Python's."""
    kind, parts = get_origin(hint), get_args(hint)
    if is_typeddict(hint):
        fields = get_type_hints(hint, vars(models) | vars(types), include_extras=True)
        return {
            "type": "object",
            "properties": {name: schema_of(field) for name, field in fields.items()},
            "required": [name for name, field in fields.items() if get_origin(field) is Required],
            "additionalProperties": False,
        }
    if kind is Required:
        return schema_of(parts[0])
    if kind is list:
        return {"type": "array", "items": schema_of(parts[0])}
    if kind is dict:
        return {"type": "object", "additionalProperties": schema_of(parts[1])}
    if kind is Literal:
        return {"enum": [getattr(part, "value", part) for part in parts]}
    if kind is Union:  # a name that is known, or any text: known ones only
        (names,) = (part for part in parts if part is not str)
        return {"enum": [name.value for name in names]} if issubclass(names, Enum) else {}
    return {"type": PLAIN[hint]} if hint in PLAIN else {}


def mistakes(schema, value):
    for error in Draft202012Validator(schema).iter_errors(value):
        yield f"{error.json_path}: {error.message}"


def of_kubernetes(resource, operator):
    if resource["apiVersion"] != "monitoring.coreos.com/v1":
        try:
            validate(resource, KUBERNETES, strict=True)
        except ValidationError as error:
            yield f"{error.json_path}: {error.message}"
        return
    file = operator / f"monitoring.coreos.com_{resource['kind'].lower()}s.yaml"
    definition = yaml.safe_load(file.read_text())
    (version,) = (v for v in definition["spec"]["versions"] if v["name"] == "v1")
    yield from mistakes(strict(version["schema"]["openAPIV3Schema"]), resource)


def of_azure(resource):
    resource = dict(resource)
    version = resource.pop("apiVersion")
    if (resource["type"], version) != ("Microsoft.App/containerApps", AZURE):
        yield f"no schema is available for {resource['type']} {version}"
    yield from mistakes(schema_of(types.ContainerApp), resource)


def main(operator, *files):
    found = []
    for file in map(Path, files):
        if file.suffix == ".json":
            resources = json.loads(file.read_text())["resources"]
            checked = [(it["type"], of_azure(it)) for it in resources]
        else:
            resources = yaml.safe_load_all(file.read_text())
            checked = [(it["kind"], of_kubernetes(it, Path(operator))) for it in resources]
        found += [f"{file.name}, {kind}: {text}" for kind, texts in checked for text in texts]
    print("\n".join(found), file=sys.stderr, end="\n" if found else "")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
