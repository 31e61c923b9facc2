"""Renders docs/reference/openapi.yaml as Markdown, so that the site can show and search it. repository_pages.py calls render()."""
import json
import re

import yaml
from pymdownx.slugs import slugify

LIMITS = {"default": "default", "minimum": "at least", "maximum": "at most", "maxLength": "length at most", "maxItems": "length at most"}


def type_text(schema):
    if "$ref" in schema:
        name = schema["$ref"].split("/")[-1]
        return f"[{name}](#{name.lower()})"
    if options := schema.get("oneOf") or schema.get("anyOf"):
        return " or ".join(map(type_text, options))
    if "const" in schema:
        text = f"`{schema['const']}`"
    elif "enum" in schema:
        text = ", ".join(f"`{json.dumps(value)}`" for value in schema["enum"])
    elif "items" in schema:
        text = "array of " + ", then ".join(map(type_text, [*schema.get("prefixItems", []), schema["items"]]))
    elif schema.get("additionalProperties"):
        text = "map of " + type_text(schema["additionalProperties"])
    elif isinstance(schema["type"], list):
        text = " or ".join(schema["type"])
    else:
        text = {"binary": "bytes", "date-time": "time (RFC 3339)"}.get(schema.get("format"), schema["type"])
    limits = [f"{words} {schema[key]}" for key, words in LIMITS.items() if key in schema]
    return f"{text} ({', '.join(limits)})" if limits else text


def table(headings, rows):
    rows = list(rows)
    return "\n".join("| " + " | ".join(row) + " |" for row in [headings, ["---"] * len(headings), *rows]) if rows else ""


def field_rows(schema, prefix=""):
    for name, field in schema.get("properties", {}).items():
        required = ", required" if name in schema.get("required", []) else ""
        yield f"`{prefix}{name}`", type_text(field) + required, field.get("description", "")
        yield from field_rows(field, f"{prefix}{name}.")
        yield from field_rows(field.get("items", {}), f"{prefix}{name}[].")


def example_block(media):
    if "example" not in media:
        return ""
    example = media["example"]
    return f"```\n{example}\n```" if isinstance(example, str) else f"```json\n{json.dumps(example)}\n```"


def parameter_row(parameter):
    place = {"query": "", "header": " (header)", "path": " (path)"}[parameter["in"]]
    required = ", required" if parameter.get("required") else ""
    return f"`{parameter['name']}`{place}", type_text(parameter["schema"]) + required, parameter["description"]


def body_text(kind, media):
    if kind == "application/json":
        return type_text(media["schema"])
    return "text" if kind == "text/plain" else f"`{kind}`"


def response_row(status, response):
    bodies = " or ".join(body_text(kind, media) for kind, media in response.get("content", {}).items())
    # The headers of errors are references. They are the same everywhere, so only the introduction describes them.
    headers = [f"Header `{name}`: {header['description']}" for name, header in response.get("headers", {}).items() if "$ref" not in header]
    return status, bodies, "<br>".join([response["description"], *headers])


def permissions_text(operation):
    return ", ".join(name if name == "any" else f"`{name}`" for name in operation["x-permissions"]) or "none"


def operation_blocks(document, title, operation):
    def resolve(item):
        if "$ref" not in item:
            return item
        kind, name = item["$ref"].split("/")[-2:]
        return document["components"][kind][name]

    yield f"### {title}"
    yield f"**{operation['summary']}.** {operation.get('description', '')}"
    yield f"Permissions: {permissions_text(operation)}."
    body = resolve(operation.get("requestBody", {}))
    for kind, media in body.get("content", {}).items():
        label = "Body" if body.get("required") else "Optional body"
        yield f"{label} as `{kind}`: {media['schema'].get('description') or type_text(media['schema'])}"
        yield example_block(media)
    yield table(["Parameter", "Type", "Meaning"], (parameter_row(resolve(p)) for p in operation.get("parameters", [])))
    responses = {status: resolve(response) for status, response in operation["responses"].items()}
    yield table(["Status", "Body", "Meaning"], (response_row(*item) for item in responses.items()))
    for status, response in responses.items():
        for media in response.get("content", {}).values():
            yield table([f"Field of response {status}", "Type", "Meaning"], field_rows(media.get("schema", {})))
            yield example_block(media)


def anchor(title):
    return slugify(case="lower")(title, "-")


def page_blocks(document):
    yield "# HTTP endpoints"
    yield 'This page is generated from <a href="openapi.yaml" download>openapi.yaml</a>, which every node serves at `/openapi.yaml`.'
    yield document["info"]["description"]
    for tag in document["tags"]:
        operations = {f"{method.upper()} {path}": operation for path, item in document["paths"].items()
                      for method, operation in item.items() if tag["name"] in operation["tags"]}
        yield f"## {tag['name']}"
        yield tag["description"]
        yield table(["Request", "Purpose", "Permissions"],
                    ((f"[`{title}`](#{anchor(title)})", o["summary"], permissions_text(o)) for title, o in operations.items()))
        for title, operation in operations.items():
            yield from operation_blocks(document, title, operation)
    yield "## Schemas"
    for name, schema in document["components"]["schemas"].items():
        yield f"### {name}"
        yield schema.get("description", "")
        yield table(["Field", "Type", "Meaning"], field_rows(schema)) or f"Type: {type_text(schema)}."


def render(path):
    """Citations of other documents become links."""
    text = "\n\n".join(filter(None, page_blocks(yaml.safe_load(path.read_bytes()))))
    return re.sub(r"\bdocs/([\w/-]+\.md)(#[\w-]+)?", r"[\1](../\1\2)", text)
