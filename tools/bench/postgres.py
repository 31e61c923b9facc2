"""PostgreSQL as a reference for the benchmarks: a primary and two standbys; each commit is synced on two of the three."""
import math
import re

from harness import until
from harness.postgres import Server

SCHEMA = """
CREATE TABLE plain(id serial PRIMARY KEY, name text);
CREATE TABLE account(id int PRIMARY KEY, balance bigint); INSERT INTO account SELECT generate_series(1, 50000), 0;
CREATE TABLE branch(id int PRIMARY KEY, balance bigint); INSERT INTO branch SELECT generate_series(1, 10), 0;
CREATE TABLE history(account int, delta int, at timestamp);
CREATE TABLE person(id serial PRIMARY KEY, mail text); CREATE TABLE profile(id serial PRIMARY KEY, person int, bio text)"""
# Scripts of pgbench for the workloads of the same names, with one round trip for each statement.
SCRIPTS = {
    "insert": "INSERT INTO plain(name) VALUES('abcdefghijklmnopqrstuvwxyz');",
    "point_read": "\\set account random(1, 50000)\nSELECT balance FROM account WHERE id=:account;",
    "tx_bank": r"""\set delta random(0, 999)
\set account random(1, 50000)
\set branch random(1, 10)
BEGIN;
UPDATE account SET balance=balance+:delta WHERE id=:account;
SELECT balance FROM account WHERE id=:account;
UPDATE branch SET balance=balance+:delta WHERE id=:branch;
INSERT INTO history VALUES(:account, :delta, now());
COMMIT;""",
    "tx_sign_up": """BEGIN;
INSERT INTO person(mail) VALUES('abcdefghijklmnopqrs') RETURNING id;
INSERT INTO profile(person, bio) VALUES(lastval(), 'x');
COMMIT;""",
}


class Postgres(Server):
    def start(self, schema=SCHEMA, relay=lambda port: port):
        """relay: returns the port at which the standbys reach the given one."""
        self.start_primary("-c", "synchronous_standby_names=ANY 1 (*)")
        for number in (1, 2):
            self.run("pg_basebackup", "--checkpoint=fast", "--write-recovery-conf", "-D", str(number))
            self.serve(number, "-c", f"primary_conninfo=host=127.0.0.1 port={relay(self.ports[0])}")
        standbys = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
        until(lambda: self.run("psql", "-Atc", standbys).stdout == "2\n", lambda: "two standbys connect")
        self.run("psql", "-c", schema)
        return self

    def rate(self, workload, clients, seconds, port=None):
        """Transactions per second. port: of a relay to the primary."""
        done = self.run("pgbench", "-n", "-p", str(port or self.ports[0]), "-c", str(clients), "-T", str(math.ceil(seconds)), "-f", "-",
                        input=SCRIPTS[workload])
        return float(re.search(r"^tps = ([\d.]+)", done.stdout, re.MULTILINE)[1])
