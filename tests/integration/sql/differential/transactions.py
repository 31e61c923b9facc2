"""A client of /db/transaction, in each mode (docs/reference/transactions.md)."""
from .model import Expected, Session
from .refusals import Refusal
from .rqlite_format import body_of, check_results, texts_of
from .trial import same


class Transaction:
    """Its requests go to any node."""

    def __init__(self, trial, session, mode):
        self.trial, self.session, self.mode = trial, session, mode
        self.path = "/db/transaction/" + self.post(f"/db/transaction?mode={mode}").json()["transaction"]
        session.control("BEGIN")
        session.is_managed, session.is_query = True, mode == "read"

    def post(self, path, body=None):
        return self.trial.post(self.trial.pick(self.trial.clients), path, body)

    def accepts(self, statement):
        if self.mode == "read":
            return statement.begins_with("SELECT")  # any other statement counts as a write if it cannot be prepared
        # A concurrent transaction generates other ids than SQLite, and keeps the writer after it has changed the schema.
        if self.mode == "concurrent" and (statement.generates_id or statement.changes_schema):
            return False
        return not statement.controls_transaction

    def lets_others_write(self):
        return self.mode in ("read", "concurrent") or (self.mode == "deferred" and self.session.has_only_read)

    def predict(self, texts, is_atomic):
        results = []
        if is_atomic:
            self.session.control("SAVEPOINT request")
        for text in texts:
            results.append(self.session.run_text(text))
            if not self.session.in_transaction:
                return results
            if is_atomic and results[-1].errors:
                self.session.control("ROLLBACK TO request")
                break
        if is_atomic:
            self.session.control("RELEASE request")
        return results

    def request(self):
        trial = self.trial
        statements = trial.statements(3, self.accepts)
        is_atomic = trial.chance(0.3) and not self.session.is_half_done and any(statement.changes_rows for statement in statements)
        texts = texts_of(trial, statements if is_atomic or self.mode == "read" else trial.with_savepoint(statements))
        expected = self.predict(texts, is_atomic)
        path = f"{self.path}?{'transaction&' * is_atomic}{'exact_values' * trial.chance(0.5)}"
        response = self.post(path, body_of(texts)).json()
        if Refusal.FOREIGN_KEYS_OFF_IN_TRANSACTION in expected[-1].errors:
            trial.check_error(expected[-1], response.get("error"))
        else:
            trial.check_error(Expected(None), response.get("error"))
            check_results(trial, path, expected, response["results"])

    def write_by_mistake(self):
        statements = self.trial.statements(1, lambda statement: statement.changes_rows)
        response = self.post(self.path, body_of([[statement] for statement in statements])).json()
        self.trial.check_error(Expected(statements[0], [Refusal.WRITE_IN_READ_TRANSACTION]), response.get("error"))

    def end(self):
        if not self.session.in_transaction:
            same("the status of a commit after the transaction has ended", self.post(self.path + "/commit").status, 409)
            return
        if self.trial.chance(0.85):
            self.trial.check_error(self.session.control("COMMIT"), self.post(self.path + "/commit").json().get("error"))
        if self.session.in_transaction:  # also if a deferred foreign key is violated
            self.trial.check_error(self.session.control("ROLLBACK"), self.post(self.path + "/rollback").json().get("error"))


def run(trial, mode):
    with Session(trial.model, trial.model.foreign_keys) as session:
        transaction = Transaction(trial, session, mode)
        for _ in range(trial.random.randint(1, 4)):
            if mode == "read" and trial.chance(0.3):
                transaction.write_by_mistake()
            else:
                transaction.request()
            trial.check_content()
            if not session.in_transaction:
                break
            if transaction.lets_others_write():
                trial.let_other_client_write()
        transaction.end()
    trial.check_content()


def transaction(trial):
    run(trial, trial.pick(["write", "write", "exclusive", "deferred", "deferred", "read"]))


def concurrent_transaction(trial):
    run(trial, "concurrent")
