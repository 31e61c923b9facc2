"""A strict parser of Prometheus' text format 0.0.4 (prometheus.io/docs/instrumenting/exposition_formats)."""
import re

NAME = r"[a-zA-Z_:][a-zA-Z0-9_:]*"
LABEL = r'[a-zA-Z_][a-zA-Z0-9_]*="(?:[^"\\\n]|\\["\\n])*"'
SAMPLE = re.compile(rf"({NAME})(?:\{{({LABEL}(?:,{LABEL})*)\}})? (\d+(?:\.\d+)?)$")


def metrics_parse(text):
    """{family: (type, {(name, labels): value})}; every line must be understood, families must not be mixed."""
    assert text.endswith("\n"), "/metrics does not end with a newline"
    families, name, kind, helped = {}, None, None, None
    for line in text[:-1].split("\n"):
        if line.startswith("# HELP "):
            helped = re.match(rf"# HELP ({NAME}) \S.*$", line)
            assert helped, f"/metrics: {line!r}"
        elif line.startswith("#"):
            found = re.match(rf"# TYPE ({NAME}) (counter|gauge|histogram)$", line)
            assert found, f"/metrics: {line!r}"
            assert helped, f"/metrics: {line!r}"
            assert helped[1] == found[1], f"/metrics: {line!r}"
            assert found[1] not in families, f"/metrics: {line!r}"
            name, kind = found[1], found[2]
            families[name] = (kind, {})
        else:
            found = SAMPLE.match(line)
            assert found, f"/metrics: {line!r}"
            assert name, f"/metrics: {line!r}"
            suffixes = ("_bucket", "_sum", "_count") if kind == "histogram" else ("",)
            assert found[1] in [name + s for s in suffixes], f"/metrics: {line!r} stands among {name}"
            key = (found[1], found[2] or "")
            assert key not in families[name][1], f"/metrics: {key} twice"
            families[name][1][key] = float(found[3])
    return families
