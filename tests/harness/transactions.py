"""A new database, and transactions over several requests in it.

    db = Database(node, "CREATE TABLE t(n)")
    t = db.begin("concurrent", "INSERT INTO t VALUES(1)")
    assert t("SELECT n FROM t") == [[1]]
    t.commit()
"""
import itertools

LIMIT_S = 25  # below -tx-lock-timeout, which ends every wait
_numbers = itertools.count()


class RolledBack(Exception):
    """Status 409."""


class Endpoint:
    """Calling it executes one statement, which must succeed, and returns its rows."""

    def __init__(self, node, path):
        self.node, self.path = node, path

    def post(self, body=None, suffix="", **options):
        response = self.node.request("POST", self.path + suffix, body, LIMIT_S, **options)
        if response.status == 409:
            raise RolledBack(response.json()["error"])
        return response

    def __call__(self, *statement):
        return self.post([statement]).rows()

    def insert(self, *statement):
        return self.post([statement]).result()["last_insert_id"]


class Transaction(Endpoint):
    def try_commit(self, **options):
        """Returns the error of a refused commit, or None."""
        response = self.post(suffix="/commit", **options)
        assert response.status == 200, response
        return response.json().get("error")

    def commit(self, **options):
        assert self.try_commit(**options) is None

    def rollback(self):
        assert self.post(suffix="/rollback").status == 200


class Database(Endpoint):
    def __init__(self, node, *statements):
        self.name = f"d{next(_numbers)}"
        self.prefix = f"/databases/{self.name}"
        super().__init__(node, self.prefix + "/db/request")
        assert node.request("PUT", self.prefix).status == 201
        self(";".join(statements))

    def change(self, **fields):
        assert self.node.request("PATCH", self.prefix, fields).status == 200

    def begin(self, mode, *statements, node=None):
        node, path = node or self.node, self.prefix + "/db/transaction"
        transaction = Transaction(node, f"{path}/{node.request('POST', f'{path}?mode={mode}').json()['transaction']}")
        for sql in statements:
            transaction(sql)
        return transaction
