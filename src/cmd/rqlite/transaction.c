/* transaction.c — requests to /db/transaction. The statements of a transaction go to the node at
 * which it began; COMMIT may go to any node. Called by query.c. */
#include "transaction.h"

#include "batch.h"
#include "interrupt.h"

#include <rq/json/value.h>

#include <unistd.h>

enum { COMMIT_TRIES = 3, TEXT_MAX = 256 };

/* Copies a text member of a JSON response, truncated if necessary. Returns false if there is none.
 */
static bool member_copy(const struct client_reply *reply, const char *name, char text[TEXT_MAX])
{
    struct arena arena;

    arena_init(&arena, 1 << 20);
    const struct slice found =
        json_member_text(json_value_parse(buf_slice(&reply->body), &arena), name);
    (void)snprintf(text, TEXT_MAX, "%.*s", (int)found.len,
                   found.len ? (const char *)found.data : "");
    arena_fini(&arena);
    return found.len > 0;
}

void transaction_refused(struct session *s, const struct client_reply *reply)
{
    char error[TEXT_MAX];

    if (member_copy(reply, "error", error))
        session_error(s, "%s", error);
    else
        session_refused(s, reply, "server responded with ", ": ");
}

static void begin_answered(struct session *s, const struct client_reply *reply)
{
    struct session_transaction *t = &s->transaction;
    char id[TEXT_MAX];

    if (reply->status >= 500) {
        transaction_refused(s, reply);
    } else if (reply->status == 200 && member_copy(reply, "transaction", id) &&
               id[strspn(id, "0123456789abcdef")] == '\0') {
        (void)snprintf(t->path, sizeof(t->path), "db/transaction/%s", id);
        (void)snprintf(t->address, sizeof(t->address), "%s", client_address(s->client));
        t->state = SESSION_TRANSACTION_OPEN;
    } else {
        t->state = SESSION_TRANSACTION_COLLECTING;
    }
}

void transaction_begin(struct session *s, enum sql_transaction_mode mode)
{
    const struct client_request r = {
        .method = "POST",
        .path = mode == SQL_TRANSACTION_WRITE ? "db/transaction" : "db/transaction?mode=deferred"};
    struct client_reply reply;

    s->transaction.state = SESSION_TRANSACTION_FAILED;
    buf_init(&reply.body, 0);
    if (session_send(s, &r, &reply))
        begin_answered(s, &reply);
    buf_fini(&reply.body);
}

void transaction_drop(struct session *s)
{
    struct session_transaction *t = &s->transaction;
    const struct client_request r = {.method = "DELETE", .path = t->path, .address = t->address};
    struct client_reply reply;
    struct err_text why;

    buf_init(&reply.body, 0);
    /* If the request fails, the server ends the transaction at its idle timeout. */
    if (t->path[0] != '\0' && client_send(s->client, &r, &reply, &why) == ERR_CANCELED)
        interrupt_clear();
    buf_fini(&reply.body);
    t->state = SESSION_TRANSACTION_NONE;
    t->path[0] = '\0';
    t->savepoint_depth = 0;
    batch_reset(&t->batch);
}

/* Sends COMMIT until its outcome is known. Returns false if it stays unknown. */
static bool commit_send(struct session *s, const struct client_request *r,
                        struct client_reply *reply)
{
    struct err_text why;

    for (int tries = 1; r->key && tries < COMMIT_TRIES; tries++) {
        int rc = client_send(s->client, r, reply, &why);
        if (rc == 0 && reply->status < 500)
            return true;
        if (rc == ERR_CANCELED)
            break; /* session_send reports it */
        if (tries > 1)
            (void)sleep(1);
    }
    return session_send(s, r, reply) && reply->status < 500;
}

void transaction_commit(struct session *s)
{
    struct session_transaction *t = &s->transaction;
    char path[sizeof(t->path) + sizeof("/commit")], key[SESSION_KEY_MAX], error[TEXT_MAX];
    struct client_reply reply;

    (void)snprintf(path, sizeof(path), "%s/commit", t->path);
    const struct client_request r = {
        .method = "POST", .path = path, .key = session_key_make(key) ? key : NULL, .once = true};
    buf_init(&reply.body, 0);
    bool known = commit_send(s, &r, &reply);
    /* With a key, this is only the response to a violated deferred foreign key. */
    bool continues = known && reply.status == 200 && member_copy(&reply, "error", error);
    if (!known)
        session_error(s, "the transaction may or may not have been committed");
    else if (reply.status != 200 || continues)
        transaction_refused(s, &reply);
    buf_fini(&reply.body);
    if (continues)
        return;
    t->path[0] = '\0';
    transaction_drop(s);
}
