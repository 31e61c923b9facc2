"""What applications send, as workloads of rqbench (docs/use/rqbench.md). Used by applications.py."""


def table(name, columns, rows=0, values="", index=""):
    """Setup lines that have no effect when they are repeated. values: expressions of the row number i."""
    lines = [f"CREATE TABLE IF NOT EXISTS {name}({columns})"]
    if index:
        lines.append(f"CREATE INDEX IF NOT EXISTS {name}_{index} ON {name}({index})")
    if rows:
        lines.append(f"INSERT INTO {name} WITH RECURSIVE c(i) AS (SELECT 1 WHERE NOT EXISTS (SELECT 1 FROM {name}) "
                     f"UNION ALL SELECT i+1 FROM c WHERE i<{rows}) SELECT {values} FROM c")
    return "".join(f"setup {line}\n" for line in lines)


PLAIN = table("plain", "id INTEGER PRIMARY KEY, name TEXT")
SESSIONS = table("session", "id INTEGER PRIMARY KEY, user INTEGER, seen INTEGER", 20000, "i, i/2, 0", "user")
BANK = (table("account", "id INTEGER PRIMARY KEY, balance INTEGER", 50000, "i, 0") +
        table("branch", "id INTEGER PRIMARY KEY, balance INTEGER", 10, "i, 0") +
        table("history", "account INTEGER, delta INTEGER, at TEXT"))
POSTS = table("post", "id INTEGER PRIMARY KEY, body TEXT") + """\
setup CREATE VIRTUAL TABLE IF NOT EXISTS post_fts USING fts5(body, content=post, content_rowid=id)
setup CREATE TRIGGER IF NOT EXISTS post_added AFTER INSERT ON post BEGIN INSERT INTO post_fts(rowid, body) VALUES(new.id, new.body); END
"""

INSERT = "INSERT INTO plain(name) VALUES(:str(26))\n"
UPDATE = "UPDATE session SET seen=seen+1 WHERE user=:rand(0,9999)\n"
TRANSFER = """UPDATE account SET balance=balance+:rand(0,999) WHERE id=:rand(1,50000)
+ SELECT balance FROM account WHERE id=:same(2)
+ UPDATE branch SET balance=balance+:same(1) WHERE id=:rand(1,10)
+ INSERT INTO history VALUES(:same(2), :same(1), CURRENT_TIMESTAMP)
"""

WORKLOADS = {
    "insert": PLAIN + "1 /db/execute " + INSERT,
    "point_read": BANK + "1 /db/query SELECT balance FROM account WHERE id=:rand(1,50000)",
    "insert_random_key": table("doc", "id TEXT PRIMARY KEY, owner INTEGER", 50000, "hex(randomblob(16)), random()", "owner") +
    "1 /db/execute INSERT INTO doc VALUES(:hex(32), :rand(0,2147483647))",
    "upsert": table("kv", "k TEXT PRIMARY KEY, v INTEGER") +
    "1 /db/execute INSERT INTO kv VALUES('k' || :rand(0,9999), 1) ON CONFLICT(k) DO UPDATE SET v=v+1",
    "update_by_index": SESSIONS + "1 /db/execute " + UPDATE,
    "mix_9_to_1": PLAIN + SESSIONS + "9 /db/execute " + INSERT + "1 /db/execute " + UPDATE,
    "claim_job": table("job", "id INTEGER PRIMARY KEY, runs INTEGER", 20000, "i, 0", "runs") +
    "1 /db/execute UPDATE job SET runs=runs+1 WHERE id=(SELECT id FROM job ORDER BY runs LIMIT 1) RETURNING id",
    "bank_one_request": BANK + "1 /db/request?transaction " + TRANSFER,
    "tx_bank": BANK + "1 /db/transaction " + TRANSFER,
    "tx_sign_up": table("person", "id INTEGER PRIMARY KEY AUTOINCREMENT, mail TEXT") +
    table("profile", "id INTEGER PRIMARY KEY AUTOINCREMENT, person INTEGER, bio TEXT") +
    "1 /db/transaction INSERT INTO person(mail) VALUES(:str(19)) RETURNING id\n"
    "+ INSERT INTO profile(person, bio) VALUES(last_insert_rowid(), 'x')",
    "tx_100_statements": PLAIN + "1*100 /db/transaction INSERT INTO plain(name) VALUES(:str(1))",
    "tx_3000_statements": PLAIN + "1*3000 /db/transaction INSERT INTO plain(name) VALUES(:str(1))",
    "insert_with_fts": POSTS + "1 /db/execute INSERT INTO post(body) VALUES('some words about item ' || :rand(0,99999))",
    "insert_beside_fts": POSTS + PLAIN + "1 /db/execute " + INSERT,
}
