"""SQL text for /db/load, and scripts of the shell. Both stop at their first error, and keep their settings to themselves."""
import itertools
import json
import re
import subprocess

from harness import program

from .model import Expected, Request
from .refusals import Refusal
from .trial import same


def text_of(statements):
    return "".join(statement.sql + ";\n" for statement in statements)


def without_implied_transaction(statements):
    """A script that begins with this PRAGMA is one transaction, which SQLite does not know."""
    return list(itertools.dropwhile(lambda statement: "defer_foreign_keys" in statement.sql, statements))


def predict(trial, statements):
    """Returns the result of the whole script, and those of its statements."""
    results = []
    with Request(trial.model) as session:
        for statement in statements:
            results.append(session.run(statement))
            if results[-1].errors:
                return results[-1], results
        return Expected(None, [Refusal.UNENDED_TRANSACTION] if session.in_transaction else []), results


def load(trial):
    statements = without_implied_transaction(statement.without_parameters() for statement in trial.script())
    if not statements:
        return
    expected, _ = predict(trial, statements)
    response = trial.post(trial.pick(trial.clients), "/db/load", text_of(statements).encode()).json()
    error = response.get("error") or response["results"][0].get("error")
    trial.check_error(expected, error and re.sub(r"^line \d+: ", "", error))
    trial.check_content()


def suits_shell(statement):
    """The only rows are those of ids and counts, because the shell formats other values for people."""
    if "total_changes" in statement.sql:  # it fails once the script has written in another request
        return False
    return statement.sql.endswith("AS counter") or not (statement.only_reads or statement.has_returning)


def shell(trial):
    statements = [statement.without_parameters() for statement in trial.script(suits_shell)]
    if any(statement.sql == "ROLLBACK" for statement in statements):  # a transaction with settings cannot be tried
        statements = [statement for statement in statements if not statement.setting]
    if any(statement.setting for statement in statements):  # a transaction with settings cannot return rows
        statements = [statement for statement in statements if not statement.only_reads]
    statements = without_implied_transaction(statements)
    expected, results = predict(trial, statements)
    command = [program("rqlite"), "--port", str(trial.pick(trial.clients).port), "--mode", "jsonl", "--file", "-"]
    done = subprocess.run(command, input=text_of(statements), capture_output=True, text=True, timeout=60, check=False)
    trial.recent.append(f"{' '.join(command)}\n{text_of(statements)}  status {done.returncode}\n{done.stdout}{done.stderr}")
    if expected.errors and done.returncode == 1 and done.stderr.startswith("ERR!"):
        pass  # the shell checks a whole transaction before it sends it, so it can find a later mistake than SQLite
    elif trial.check_error(expected, done.stderr if done.returncode else None, is_whole_text=False):
        shown = [json.loads(line)["counter"] for line in done.stdout.splitlines() if line.startswith('{"counter"')]
        same("the output", shown, [result.rows[0][0] for result in results if result.statement.only_reads])
    trial.check_content()
