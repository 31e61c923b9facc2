/* transaction.c — requests to /db/transaction. The statements of a transaction go to the node at
 * which it began; COMMIT may go to any node. Called by query.c. */
#include "transaction.h"

#include "batch.h"
#include "counters.h"
#include "interrupt.h"

#include <rq/json/value.h>
#include <rq/util/text.h>

enum { TEXT_MAX = 256 };

void transaction_refused(struct session *s)
{
    const struct slice error = json_member_text(client_reply(s->client)->json, "error");

    if (error.len > 0)
        session_error(s, "%.*s", (int)error.len, (const char *)error.data);
    else
        session_refused(s, "server responded with ", ": ");
}

void transaction_begin(struct session *s, enum sql_transaction_mode mode)
{
    struct session_transaction *t = &s->transaction;
    char id[TEXT_MAX];
    struct buf path;

    buf_init(&path, TEXT_MAX);
    (void)buf_printf(&path, "db/transaction?mode=%s", sql_transaction_mode_name(mode));
    counters_put(s, &path);
    const struct client_request r = {.method = "POST", .path = text_terminate(&path)};
    t->state = SESSION_TRANSACTION_FAILED;
    const struct client_reply *reply = session_send(s, &r);
    buf_fini(&path);
    if (!reply)
        return;
    if (reply->status >= 500) {
        transaction_refused(s);
    } else if (reply->status == 200 &&
               text_copy(id, sizeof(id), json_member_text(reply->json, "transaction")) &&
               id[0] != '\0' && id[strspn(id, "0123456789abcdef")] == '\0') {
        (void)snprintf(t->path, sizeof(t->path), "db/transaction/%s", id);
        (void)snprintf(t->address, sizeof(t->address), "%s", client_address(s->client));
        t->state = SESSION_TRANSACTION_OPEN;
    } else { /* the server lacks this endpoint, or the user lacks its permission */
        t->state = SESSION_TRANSACTION_COLLECTING;
    }
}

void transaction_drop(struct session *s)
{
    struct session_transaction *t = &s->transaction;
    const struct client_request r = {.method = "DELETE", .path = t->path, .address = t->address};
    struct err_text why;

    /* If the request fails, the server ends the transaction at its idle timeout. */
    if (t->path[0] != '\0' && client_send(s->client, &r, &why) == ERR_CANCELED)
        interrupt_clear();
    t->state = SESSION_TRANSACTION_NONE;
    t->path[0] = '\0';
    t->savepoint_depth = 0;
    batch_reset(&t->batch);
}

void transaction_commit(struct session *s)
{
    struct session_transaction *t = &s->transaction;
    char path[sizeof(t->path) + sizeof("/commit")], key[SESSION_KEY_MAX];

    (void)snprintf(path, sizeof(path), "%s/commit", t->path);
    const struct client_request r = {.method = "POST",
                                     .path = path,
                                     .key = session_key_make(key) ? key : NULL,
                                     .once = true,
                                     .in_transaction = true};
    const struct client_reply *reply = session_send(s, &r);
    const bool known =
        reply && (reply->failure.rc == 0 || wire_changed_nothing(reply->failure.outcome));
    /* With a key, this is only the response to a violated deferred foreign key. */
    bool continues =
        known && reply->status == 200 && json_member_text(reply->json, "error").len > 0;
    if (reply && (!known || reply->status != 200 || continues))
        transaction_refused(s);
    if (!known)
        session_error(s, "the transaction may or may not have been committed");
    if (continues)
        return;
    t->path[0] = '\0'; /* so that transaction_drop sends no request */
    transaction_drop(s);
}
