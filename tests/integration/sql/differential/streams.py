"""A client of libSQL's pipeline. It divides a script among the requests of one stream, so transactions span several of them."""
import base64
import json
import re

from .model import Expected, Session
from .refusals import Refusal
from .statement import Statement, is_utf8
from .trial import same, same_rows


def encoded(value):
    match value:
        case None:
            return {"type": "null"}
        case int():
            return {"type": "integer", "value": str(value)}
        case float():
            return {"type": "float", "value": value}
        case str() if is_utf8(value):
            return {"type": "text", "value": value}
        case str():  # JSON cannot hold it
            return encoded(value.encode(errors="surrogateescape"))
    return {"type": "blob", "base64": base64.b64encode(value).decode().rstrip("=")}


def stmt_of(statement):
    if isinstance(statement.values, dict):
        return {"sql": statement.template, "named_args": [{"name": ":" + name, "value": encoded(value)} for name, value in statement.values.items()]}
    return {"sql": statement.template, "args": [encoded(value) for value in statement.values]}


def message_of(error):
    """Returns the text of SQLite, without the additions of sqld."""
    return error and re.sub(r"^(SQLite error|SQL input error|SQL string could not be parsed): | \(at offset \d+\)$", "", error["message"])


class StreamSession(Session):
    """After a refused COMMIT, a stream refuses all statements until ROLLBACK or BEGIN, so that none runs outside of the transaction by mistake."""

    def __init__(self, model):
        super().__init__(model, foreign_keys=True)
        self.awaits_rollback = False
        self.savepoints = 0  # of a transaction that the first of them has begun. They all have the name s.

    @property
    def is_autocommit(self):
        return not self.in_transaction and not self.awaits_rollback

    def commits(self, statement):
        return super().commits(statement) or (statement.sql == "RELEASE s" and self.savepoints == 1)

    def run(self, statement):
        if self.awaits_rollback and not statement.begins_with("BEGIN"):
            self.awaits_rollback = statement.sql != "ROLLBACK"
            return Expected(statement, [Refusal.COMMIT_AFTER_HALF_DONE, *self.refusals_of_values(statement)] if self.awaits_rollback else [])
        counts_savepoints = self.savepoints > 0 or not self.in_transaction
        expected = super().run(statement)
        if not self.in_transaction:
            self.savepoints = 0
        elif counts_savepoints and not expected.errors:
            self.savepoints += statement.begins_with("SAVEPOINT") - statement.begins_with("RELEASE")
        if statement.uses_savepoint and expected.errors and not self.in_transaction:
            expected.errors.append("no such savepoint: no transaction is active")
        self.awaits_rollback = Refusal.COMMIT_AFTER_HALF_DONE in expected.errors
        return expected


class Stream:
    """Its requests go to any node."""

    def __init__(self, trial, session):
        self.trial, self.session, self.baton = trial, session, None

    def send(self, request):
        """Returns the error and the result."""
        body = {"baton": self.baton, "requests": [request]}
        # Integers of SQLite are strings here, and a real can lack its point.
        response = json.loads(self.trial.post(self.trial.pick(self.trial.clients), "/v3/pipeline", body).body, parse_int=float)
        self.baton, outcome = response["baton"], response["results"][0]
        return outcome.get("error"), outcome.get("response")

    def check(self, expected, error, result):
        if self.trial.check_error(expected, message_of(error)):
            rows = [[dict(sorted(value.items())) for value in row] for row in result["rows"]]
            same_rows(expected.statement.sql, rows, [[dict(sorted(encoded(value).items())) for value in row] for row in expected.rows])
            self.trial.check_counts(expected, int(result["affected_row_count"]), int(result["last_insert_rowid"]) if expected.statement.inserts else None)

    def execute(self, statements):
        for statement in statements:
            expected = self.session.run(statement)
            error, response = self.send({"type": "execute", "stmt": stmt_of(statement)})
            self.check(expected, error, response and response["result"])

    def sequence(self, statements):
        statements = [statement.without_parameters() for statement in statements]
        expected = self.session.run_text(statements)
        error, _ = self.send({"type": "sequence", "sql": ";\n".join(statement.sql for statement in statements)})
        self.trial.check_error(expected, message_of(error))

    def send_batch(self, steps):
        """Returns the error and the result of each step. Both are None if it was skipped."""
        error, response = self.send({"type": "batch", "batch": {"steps": steps}})
        self.trial.check_error(Expected(None), message_of(error))
        return list(zip(response["result"]["step_errors"], response["result"]["step_results"]))

    def batch(self, statements):
        expected = [self.session.run(statement) for statement in statements]
        for each, outcome in zip(expected, self.send_batch([{"stmt": stmt_of(statement)} for statement in statements]), strict=True):
            self.check(each, *outcome)

    def atomic_batch(self, statements):
        """What client.batch() sends: each step needs the success of the one before, and a ROLLBACK follows any failure."""
        statements = [Statement("BEGIN IMMEDIATE"), *statements, Statement("COMMIT")]
        steps = [{"stmt": stmt_of(each), "condition": {"type": "ok", "step": i - 1} if i else None} for i, each in enumerate(statements)]
        steps.append({"stmt": {"sql": "ROLLBACK"}, "condition": {"type": "not", "cond": {"type": "ok", "step": len(statements) - 1}}})
        has_failed = False
        for statement, outcome in zip(statements, self.send_batch(steps)):
            if has_failed:
                same(f"{statement.sql}: the outcome after a failed step", outcome, (None, None))
            else:
                self.check(expected := self.session.run(statement), *outcome)
                has_failed = bool(expected.errors)
        if self.session.in_transaction:
            self.session.control("ROLLBACK")

    def request(self, statements):
        kinds = [self.execute, self.execute, self.batch]
        if not any(statement.stands_alone for statement in statements[:-1]):
            kinds.append(self.sequence)
        if self.session.is_autocommit and not any(statement.controls_transaction or statement.uses_savepoint for statement in statements):
            kinds += [self.atomic_batch] * 2
        self.trial.pick(kinds)(statements)
        same("is_autocommit", self.send({"type": "get_autocommit"})[1]["is_autocommit"], self.session.is_autocommit)


def stream(trial):
    with StreamSession(trial.model) as session:
        client, script = Stream(trial, session), trial.script()
        while script:
            count = trial.random.randint(1, 4)
            client.request(script[:count])
            script = script[count:]
            trial.check_content()
            if not session.in_transaction:
                trial.let_other_client_write()
        client.send({"type": "close"})
    trial.check_content()
