"""Clients of /db/execute, /db/request, /db/query and the queue, whose requests have no connection of their own."""
from .model import Expected, Request
from .refusals import Refusal
from .rqlite_format import body_of, check_results, texts_of
from .statement import Statement
from .trial import OTHER_WRITE, same


def path_of(trial, endpoint, is_transaction):
    return f"{endpoint}?{'transaction&' * is_transaction}{'exact_values' * trial.chance(0.5)}"


def run_texts(request, texts, stops_at_error):
    for i, text in enumerate(texts):
        request.keeps_settings = not all(later[0].setting for later in texts[i:])
        result = request.run_text(text)
        yield result
        if result.errors and stops_at_error:
            return


def predict_plain(request, texts):
    """Returns the result of the request as a whole, and those of its texts."""
    results, has_uncommitted_success = [], False
    for result in run_texts(request, texts, stops_at_error=False):
        results.append(result)
        has_uncommitted_success = request.in_transaction and (has_uncommitted_success or not result.errors)
    return Expected(None, [Refusal.UNENDED_TRANSACTION] if has_uncommitted_success else []), results


def predict_transaction(request, texts):
    request.control("BEGIN")
    request.is_managed = True
    results = list(run_texts(request, texts, stops_at_error=True))
    if Refusal.FOREIGN_KEYS_OFF_IN_TRANSACTION in results[-1].errors:
        return results[-1], []
    return Expected(None) if results[-1].errors else request.control("COMMIT"), results


def predict(trial, texts, is_transaction):
    with Request(trial.model) as request:
        whole, results = (predict_transaction if is_transaction else predict_plain)(request, texts)
        if request.in_transaction:
            request.control("ROLLBACK")
        trial.model.foreign_keys = request.foreign_keys
    return whole, results


def choose_texts(trial, is_transaction):
    if is_transaction:
        statements = trial.with_savepoint(trial.statements(4))
        if trial.chance(0.15) and any(statement.changes_rows for statement in statements):
            statements.insert(trial.random.randint(1, len(statements)), Statement(trial.pick(["COMMIT", "ROLLBACK"]), stands_alone=True))
        return texts_of(trial, statements)
    return texts_of(trial, trial.script() if trial.chance(0.6) else trial.statements(1))


def write(trial, endpoint):
    is_transaction = trial.chance(0.4)
    texts = choose_texts(trial, is_transaction)
    whole, expected = predict(trial, texts, is_transaction)
    path = path_of(trial, endpoint, is_transaction)
    response = trial.post(trial.pick(trial.clients), path, body_of(texts)).json()
    if trial.check_error(whole, response.get("error")):
        # A request that only reads is a query, which continues after an error.
        is_query = endpoint == "/db/request" and not any(each.changes_rows or each.changes_schema for text in texts for each in text)
        check_results(trial, path, expected, response["results"][:len(expected) if is_query else None])
    trial.check_content()


def execute(trial):
    write(trial, "/db/execute")


def request(trial):
    write(trial, "/db/request")


def query(trial):
    def accepts(statement):
        is_mistake = statement.begins_with("PRAGMA") or (statement.changes_rows and trial.chance(0.1))
        return statement.only_reads or is_mistake

    texts = texts_of(trial, trial.statements(4, accepts))
    with Request(trial.model) as session:
        session.is_query, session.keeps_settings = True, False
        expected = [session.run_text(text) for text in texts]
    path = path_of(trial, "/db/query", trial.chance(0.3))
    check_results(trial, path, expected, trial.post(trial.pick(trial.clients), path, body_of(texts)).json()["results"])
    trial.check_content()


def predict_queued(trial, texts, is_transaction):
    """The queue refuses an open transaction before it accepts the request."""
    controls = [each for text in texts for each in text if each.controls_transaction or each.uses_savepoint]
    if controls and controls[-1].begins_with("BEGIN|SAVEPOINT"):
        return Expected(None, [Refusal.UNENDED_TRANSACTION]), []
    return predict(trial, texts, is_transaction)


def queue(trial):
    """The request usually shares its batch with one of the other client. It gets results only if a statement has failed."""
    client, is_transaction = trial.pick(trial.clients), trial.chance(0.5)
    texts = choose_texts(trial, is_transaction)
    whole, expected = predict_queued(trial, texts, is_transaction)
    client.request("POST", "/db/execute?queue", [OTHER_WRITE])
    response = trial.post(client, f"/db/execute?queue&wait{'&transaction' * is_transaction}", body_of(texts)).json()
    if whole.errors and "error" not in response:  # in a shared batch, the error of a commit is that of the last text
        whole, expected = Expected(None), [*expected[:-1], whole]
    if trial.check_error(whole, response.get("error")):
        same("the number of results", len(response["results"]), len(expected) if any(each.errors for each in expected) else 0)
        for each, result in zip(expected, response["results"]):
            trial.check_error(each, result.get("error"))
    trial.check_content()
