"""Requests and results in the JSON of rqlite's API (reference/http-api.md, "Statement request bodies" and "Response documents")."""
import base64
import datetime
import re

from .statement import is_utf8
from .trial import same, same_rows

DATE = re.compile(r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d(\.\d+)?([+-]\d\d:\d\d)?)?)?Z?")
EPOCH = datetime.datetime.fromtimestamp(0, datetime.UTC)


def texts_of(trial, statements):
    """Divides statements into texts, some of which have several."""
    texts = []
    for statement in statements:
        if texts and trial.chance(0.25) and not any(each.stands_alone or each.setting for each in (statement, texts[-1][-1])):
            texts[-1].append(statement)
        else:
            texts.append([statement])
    return texts


def parameter(value):
    return list(value) if isinstance(value, bytes) else value


def body_of(texts):
    body = []
    for text in texts:
        body.append(["; ".join(statement.template for statement in text)])
        for values in (statement.values for statement in text if statement.values):
            body[-1] += [{name: parameter(value) for name, value in values.items()}] if isinstance(values, dict) else map(parameter, values)
    return body


def as_date(value):
    """Returns the value itself unless it is a valid time."""
    try:
        if isinstance(value, int):
            moment = EPOCH + datetime.timedelta(milliseconds=value if abs(value) > 10**12 else value * 1000)
        elif isinstance(value, str) and DATE.fullmatch(value):
            moment = datetime.datetime.fromisoformat(value)
        else:
            return value
    except (ValueError, OverflowError):
        return value
    local = moment.replace(tzinfo=None).isoformat(timespec="microseconds").rstrip("0").rstrip(".")
    return local + (moment.strftime("%:z") if moment.utcoffset() else "Z")


def exact(value):
    """The form of a value with the parameter exact_values."""
    if isinstance(value, str) and not is_utf8(value):
        return {"text": list(value.encode(errors="surrogateescape"))}
    return parameter(value)


def converted(value, column_type):
    """The form of a value after rqlite's conversions, which apply only where they lose nothing."""
    if isinstance(value, bytes):
        if not re.fullmatch("|text|json|varchar.*", column_type):
            return base64.b64encode(value).decode()
        value = value.decode(errors="surrogateescape")
    if isinstance(value, str) and not is_utf8(value):
        return list(value.encode(errors="surrogateescape"))
    if column_type == "boolean" and isinstance(value, int) and value in (0, 1):
        return bool(value)
    return as_date(value) if column_type in ("date", "datetime") else value


def check_results(trial, path, expected_results, results):
    """path: that of the request, with its parameters."""
    for expected, result in zip(expected_results, results):
        if not trial.check_error(expected, result.get("error")):
            continue
        statement = expected.statement
        if statement.has_returning or (statement.only_reads and not path.startswith("/db/execute")):
            types = result.get("types", [])
            rows = [[exact(value) if "exact_values" in path else converted(value, types[i]) for i, value in enumerate(row)] for row in expected.rows]
            same_rows(statement.sql, result.get("values", []), rows)
        elif result.keys() & {"rows_affected", "last_insert_id"} or statement.changes_rows:
            trial.check_counts(expected, result.get("rows_affected", 0), result.get("last_insert_id", 0))
    same("the number of results", len(results), len(expected_results))
