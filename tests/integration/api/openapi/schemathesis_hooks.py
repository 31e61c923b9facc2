"""The hooks of schemathesis for test_openapi.py: changes to its requests, and the findings that we accept, each with its reason."""

import re

import schemathesis

# (path, status, pattern of the response). tests/compat/exchanges has the cases of rqlite.
SERVER_ERRORS = [
    # rqlite has these statuses for these mistakes of the client.
    ("/db/backup", 500, "invalid backup format"),
    ("/boot", 503, r"^EOF|^line \d+: "),
    ("/leader", 500, "cannot find peer|cannot step down to the current Leader"),
    ("/demote", 500, "is the only voter"),
    ("/remove", 500, "need at least one voter"),
    # sqld has this status for a statement that fails in version 1 of its protocol.
    ("/v1/execute", 500, "SQLite error: "),
    # The request is valid, but the automatic backup is taking a snapshot.
    ("/snapshot", 500, "snapshot already in progress"),
]

# Patterns of responses to requests that match the schema, but break a rule that the schema does not express.
REFUSALS = [
    # Rules about several parameters or fields.
    "freshness_strict requires freshness", "is requires if", "a queued write cannot have", "^no statements", "^no value for",
    "a migration does not support the parameter", "dropped and renamed need", "tables requires fmt=sql",
    "at and since are mutually exclusive",
    "last_insert_id and rows_affected cannot be used with",
    "do not support X-Rqlite-Lease", "except an if_index above 0", "expected Repr-Digest", "the request names two databases",
    '"at" requires "from"', 'send "settings" in a PATCH without', 'the body must have "name"',
    '"exact" requires "from"', '"name" is unknown', '"trash"',
    # In Hrana, the type of an object decides which fields it needs.
    "one of sql and sql_id is required", "stmt is missing", "a batch needs steps", "store_sql needs sql_id", "a value is malformed",
    "the step of a condition must be", "a condition has an unknown type", "conds must be an array",
    "a parameter must be null, a boolean", "a named parameter needs a name",  # POST / leaves the form of its parameters open
    # Strings and bytes that have a syntax or a range of their own.
    "^(if|is): ", "SQL_[A-Z_]+|ARGS_INVALID", "this is no request of|the request has format",
    "invalid SQLite data", "contains? (a )?NUL|^invalid number|has no body|no SQL statement",
    '"at" must be an index', "must be a size like", "must be a duration of at least", "path must be a relative path", "^until must be",
    "directory must be an absolute path", "the option encoding takes a name",
    "a parameter is too long",  # the node counts bytes, and the schema counts characters
    r'^{"imported":\d+,"error":"(?!the option|an import has no option)', "takes a text without NUL",  # the file or the table of an import
    'the body must be ."replace"',  # 0 is no id of a cluster
    # The state of the cluster.
    "idempotency key was used for a different request", "first fork the base",
    "the namespace already exists", "a restore needs a moment", "archive", "STREAM_EXPIRED", "condition not met",
    "does not hold the lease", "available_after", "has changed after if_index", '"default" cannot be dropped',
    "began in a database with another name", "it began in another database", "this id belongs to a host of another",
]

# As in rqlite, these paths ignore the method.
ANY_METHOD = {"/", "/debug/vars", "/debug/pprof/cmdline"}
# The types of Hrana's requests, conditions and values that use each field.
HRANA_FIELDS = {"stmt": ["execute"], "batch": ["batch"], "sql": ["sequence", "describe", "store_sql"],
                "sql_id": ["sequence", "describe", "store_sql", "close_sql"], "step": ["ok", "error"], "cond": ["not"],
                "conds": ["and", "or"], "value": ["integer", "float", "text"], "base64": ["blob"]}

# schemathesis fills parameters with "" or 0 while it varies another one. With these, the request would be refused before it does anything.
RESTRICTING = {"X-Namespace", "Idempotency-Key", "Repr-Digest", "Upload-Offset", "if", "is", "if_index", "path", "cluster"}
# These turn a write into a migration, which refuses most other parameters.
OF_MIGRATIONS = {"online", "dropped", "renamed", "rehearse"}


def varied_parameters(case):
    data = case.meta.phase.data
    return {data.parameter, *(mutation.parameter for mutation in getattr(data, "mutations", ()))} - {None}


def prefer_sql_text(value):
    """Hrana refuses a statement that has both `sql` and `sql_id`."""
    if isinstance(value, list):
        return [prefer_sql_text(element) for element in value]
    if isinstance(value, dict):
        return {name: prefer_sql_text(member) for name, member in value.items() if (name, repr(member)) != ("sql_id", "0") or "sql" not in value}
    return value


@schemathesis.hook
def before_call(context, case, kwargs):
    for values in (case.query, case.headers):
        for name in RESTRICTING - varied_parameters(case):
            if name in values and str(values[name]) in ("", "0"):
                del values[name]
    for name in OF_MIGRATIONS - varied_parameters(case):
        case.query.pop(name, None)
    if "sql_id" in repr(case.body):
        case.body = prefer_sql_text(case.body)
    # These requests would wait for writes that never come.
    if case.path == "/db/changes" and str(case.query.get("nofollow", "false")).lower() in ("false", "0", "no", "off"):
        case.query["nofollow"] = "true"
    if str(case.query.get("wait_index")).isdigit() and "wait_index" not in varied_parameters(case):
        case.query["wait_index"] = 1
    elif "wait_index" in case.query:
        case.query["timeout"] = case.query["linearizable_timeout"] = "10ms"
    # Whether a request meets a very short timeout depends on the speed of the machine.
    if "wait_index" not in case.query and re.fullmatch(r"[-+]?([\d.]+(ns|us|µs|ms|s|m|h))+", str(case.query.get("timeout"))):
        case.query["timeout"] = "1m"


def has_unused_field(value):
    if isinstance(value, list):
        return any(map(has_unused_field, value))
    if not isinstance(value, dict):
        return False
    is_unused = "type" in value and any(name in value and value["type"] not in types for name, types in HRANA_FIELDS.items())
    return is_unused or has_unused_field(list(value.values()))


def is_lenient_by_design(case):
    """Whether the node is right to accept this request, although it does not match the schema."""
    flags = {p.name for p in case.operation.query if "/Flag" in str(p.definition) or "'boolean'" in str(p.definition)}
    known = {p.name for p in case.operation.query}
    for name, value in case.query.items():
        if name in flags and str(value).lower() in ("", "0", "1", "yes", "no", "on", "off", "true", "false"):
            return True
        if name not in known or isinstance(value, (list, dict)):  # an unknown name is ignored, and a value may be repeated
            return True
    if case.path == "/db/running" and "cluster" in case.query:  # any text turns it on, because /db/changes takes an id under that name
        return True
    if any(case.query.get(name) == "" for name in ("until", "mode", "level", "fmt", "ver", "at", "since", "limit")):  # an empty value counts as absent
        return True
    if {"queue", "wait"} <= case.query.keys() and "Missing request body" in str(case.meta.phase.data.description):
        return True  # it waits for the earlier queued writes (reference/http-api.md, "Queued writes")
    # A log index is unsigned, but OpenAPI has only a signed format of 64 bits.
    indexes = [case.headers.get("Last-Event-ID"), *map(case.query.get, ("after", "before", "if_index"))]
    if any(str(index).isdecimal() and 2**63 <= int(index) < 2**64 for index in indexes):
        return True
    if "x-schemathesis-unknown-property" in case.headers:  # HTTP allows unknown headers
        return True
    # Hrana reads only those fields of an object that its type needs.
    if has_unused_field(case.body):
        return True
    # In the report of a host, null counts as absent, and so does the empty name of a lease or a database.
    if case.path == "/applications" and re.search(": None|'(lease|database)': ''", repr(case.body)):
        return True
    # libSQL's clients send null, and to the administration routes also false, for a field that they do not use.
    unused = "None|False" if case.path.startswith("/v1/namespaces") else "None"
    return case.path.startswith("/v") and re.search(f": ({unused})", repr(case.body)) is not None


def is_accepted(kind, case, status, text):
    if kind == "ServerError":
        return any((case.path, status) == (path, known) and re.search(pattern, text) for path, known, pattern in SERVER_ERRORS)
    if kind == "RejectedPositiveData":
        if case.media_type == "application/octet-stream" and "must be a JSON object" in text:  # the bytes are no database file
            return True
        if case.media_type == "text/plain" and "queue" in case.query and "invalid JSON" in text:  # a text cannot be queued
            return True
        if duration := re.match(r"(\w+) is not a valid duration", text):  # the pattern allows more than 64 bits of nanoseconds
            return re.search(r"\d{7}", case.query[duration[1]]) is not None
        if re.search(r"[ \[]-?(\d+\.0|[\d.]+e\+\d+)\b", repr(case.body)):  # JSON Schema counts 1.0 as an integer, and the node does not
            return True
        return any(re.search(pattern, text) for pattern in REFUSALS)
    if kind == "AcceptedNegativeData":
        return is_lenient_by_design(case)
    if kind == "UnsupportedMethodResponse":
        return case.path in ANY_METHOD
    return False


@schemathesis.hook
def filter_failure(context, failure, case, response):
    return not is_accepted(type(failure).__name__, case, response.status_code, response.content.decode(errors="replace"))
