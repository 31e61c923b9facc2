/* api_stream.c — stores the streams of libSQL clients between their requests. A stream is
 * identified by its baton, which is valid once. It contains what a SQLite connection would: stored
 * texts, settings, the last rowid and a transaction.
 *
 *   open ─► busy: a request uses it ─► keep: idle, with a new baton ─► take: busy …
 *                  └─► close              └─► closed if idle for too long, or if there are too many
 *
 * A baton has 40 hexadecimal digits:
 *
 *   0                   8                      12     16
 *   | node_http_address  | start of the process | slot | secret |
 *
 * In the baton of a fixed stream, the last ten of them are a committed index at its start. Unless
 * its database is `default`, six more digits follow and tell which it is.
 *
 * LOOP thread. */
#include "api_stream.h"
#include "api_import.h"
#include "api_json_tree.h"

#include <rq/sql/redact.h>
#include <rq/util/clamp.h>
#include <rq/util/hex.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>
#include <rq/wire/replay.h>
#include <stdio.h>

enum { AT_START = 8, AT_SLOT = 12, AT_SECRET = 16, AT_INDEX = 30, AT_DATABASE = 40 };
static_assert(LIMIT_STREAMS <= 1 << 16, "a baton has four digits for the slot");

/* After the end of a transaction, clients still send ROLLBACK or `close`, or use stored texts. */
enum { ACTIVE_MS = 1000 };

enum { CONFLICTS_MAX = 64 };

struct api_streams {
    struct api *api;
    uint16_t start;            /* random; only selects the text of an error */
    struct api_stream **slots; /* by number; NULL: unused */
    uint32_t cap, count;
    size_t text_bytes; /* size of the stored texts of all streams */
    struct list idle;  /* ordered by idle time, longest first */
    struct env_timer timer;
    struct conflict {
        uint64_t database_id, until_ns;
    } conflicts[CONFLICTS_MAX];
};

void api_stream_close(struct api_stream *s)
{
    struct api_streams *all = s->all;

    ASSERT(all->slots[s->slot] == s);
    ASSERT(all->count > 0);
    all->slots[s->slot] = NULL;
    all->count--;
    list_remove(&s->link);
    api_transaction_end(s->transaction);
    all->text_bytes -= s->text_bytes;
    for (uint32_t i = 0; i < s->text_count; i++)
        mem_free(s->texts[i].sql);
    mem_free(s->texts);
    buf_fini(&s->savepoints);
    mem_free(s);
}

/* Returns the time at which an idle stream is closed. Requests to a transaction that is too old do
 * not extend it. */
static uint64_t deadline_ns(const struct api_stream *s)
{
    const struct api_transaction_config *c = &s->all->api->transactions;
    uint64_t from_ns = s->idle_ns;

    if (s->transaction && from_ns - s->transaction->began_ns > c->age_ms * ENV_MS_NS)
        from_ns = s->transaction->began_ns + c->age_ms * ENV_MS_NS;
    const bool has_flag = s->fixed || s->transaction;
    return from_ns + (has_flag ? c->idle_ms : s->all->api->limits.stream_idle_ms) * ENV_MS_NS;
}

static void idle_check(struct env_timer *t)
{
    struct api_streams *all = t->ctx;
    uint64_t now = env_now_ns(all->api->env);
    uint64_t next_ns = UINT64_MAX;

    for (struct list *l = all->idle.next, *next; l != &all->idle; l = next) {
        struct api_stream *s = LIST_ENTRY(l, struct api_stream, link);
        next = l->next;
        if (now >= deadline_ns(s))
            api_stream_close(s);
        else if (deadline_ns(s) - now < next_ns)
            next_ns = deadline_ns(s) - now;
    }
    if (next_ns != UINT64_MAX)
        env_timer_arm(&all->timer, next_ns);
}

int api_streams_create(struct api *a)
{
    a->streams = mem_zalloc(sizeof(*a->streams));
    if (!a->streams)
        return ERR_NOMEM;
    a->streams->api = a;
    a->streams->start = (uint16_t)env_random_u64(a->env);
    list_init(&a->streams->idle);
    env_timer_init(&a->streams->timer, a->env, idle_check, a->streams);
    return 0;
}

bool api_streams_are_active(const struct api *a)
{
    const uint64_t now_ns = env_now_ns(a->env);

    for (uint32_t i = 0; i < a->streams->cap; i++) {
        const struct api_stream *s = a->streams->slots[i];
        if (s && (s->idle_ns == 0 || now_ns - s->idle_ns < ACTIVE_MS * ENV_MS_NS))
            return true;
        if (s && s->transaction && api_transaction_is_open(s->transaction))
            return true;
    }
    return false;
}

void api_streams_close_all(struct api *a)
{
    for (uint32_t i = 0; i < a->streams->cap; i++)
        if (a->streams->slots[i])
            api_stream_close(a->streams->slots[i]);
}

void api_streams_destroy(struct api *a)
{
    struct api_streams *all = a->streams;

    if (!all)
        return;
    env_timer_disarm(&all->timer);
    api_streams_close_all(a);
    mem_free(all->slots);
    mem_free(all);
    a->streams = NULL;
}

/* Finds an unused slot. Returns 0; ERR_FULL: all streams are in use; ERR_NOMEM. */
static int slot_find(struct api_streams *all, uint32_t *out)
{
    /* At the limit, close the stream without a transaction that has been idle longest. */
    for (struct list *l = all->idle.next; all->count == all->api->limits.streams;) {
        if (l == &all->idle)
            return ERR_FULL;
        struct api_stream *s = LIST_ENTRY(l, struct api_stream, link);
        l = l->next;
        if (!s->transaction)
            api_stream_close(s);
    }
    if (all->count == all->cap) {
        uint32_t cap = all->cap ? all->cap * 2 : 16;
        struct api_stream **slots =
            mem_realloc(all->slots, mem_array_bytes(cap, sizeof(struct api_stream *)));
        if (!slots)
            return ERR_NOMEM;
        for (uint32_t i = all->cap; i < cap; i++)
            slots[i] = NULL;
        all->slots = slots;
        all->cap = cap;
    }
    uint32_t slot = 0;
    while (all->slots[slot])
        slot++;
    *out = slot;
    return 0;
}

/* Returns a hash of the credentials, which each request of a stream must repeat. /status shows
 * batons, so a baton alone must not give access. The credentials were verified, so a client cannot
 * choose the input of the hash. */
static uint64_t owner_of(const struct api_request *r)
{
    const struct slice user = api_auth_user(r), password = api_auth_password(r);

    if (!r->conn->api->auth_queue || user.len == 0)
        return 0;
    return prng_hash(prng_hash(user.len, user.data, user.len), password.data, password.len);
}

static void baton_renew(struct api_stream *s)
{
    const struct api *a = s->all->api;

    (void)snprintf(s->baton, sizeof(s->baton), "%08x%04x%04x%016llx%08x",
                   a->node ? node_http_address(a->node) : 0, s->all->start, (uint16_t)s->slot,
                   (unsigned long long)env_random_u64(a->env), (uint32_t)env_random_u64(a->env));
}

/* Returns the six hexadecimal digits that stand for a database in a baton; 0 only for `default`. */
static uint32_t database_digits(uint64_t id)
{
    return id ? (uint32_t)(id % 0xffffff) + 1 : 0;
}

/* Writes the log index and the database into the baton of a fixed stream. The index is only a lower
 * bound for that of its COMMIT, so it may be limited to its digits. */
static void baton_index_set(struct api_stream *s)
{
    const uint64_t max = (UINT64_C(1) << 4 * (AT_DATABASE - AT_INDEX)) - 1;
    struct node_status status;

    api_node_status(s->all->api, &status);
    const uint64_t index = s->database_id ? status.commit_index : status.applied_index;
    (void)snprintf(s->baton + AT_INDEX, API_BATON_MAX - AT_INDEX, "%010llx",
                   (unsigned long long)(index < max ? index : max));
    if (s->database_id)
        (void)snprintf(s->baton + AT_DATABASE, API_BATON_MAX - AT_DATABASE, "%06x",
                       database_digits(s->database_id) & 0xffffff);
}

/* Returns false if the database has its share of the streams. Idle streams without a transaction
 * make room for new ones, so they are no reason to refuse. But a database with very many replaces
 * its own, not those of others. */
static bool share_make_room(struct api_streams *all, uint64_t database_id)
{
    const size_t max = all->api->limits.streams;
    uint32_t own = 0, own_used = 0, used = 0;
    struct api_stream *oldest = NULL;

    if (!api_has_databases(all->api) || catalog_share_allows(all->count, all->count, 1, max))
        return true;
    for (uint32_t i = 0; i < all->cap; i++) {
        struct api_stream *s = all->slots[i];
        const bool is_used = s && (s->transaction || s->idle_ns == 0);
        used += is_used;
        if (!s || s->database_id != database_id)
            continue;
        own++;
        own_used += is_used;
        if (!is_used && (!oldest || s->idle_ns < oldest->idle_ns))
            oldest = s;
    }
    if (!catalog_share_allows(own_used, used, 1, max))
        return false;
    if (oldest && all->count == max && own > max / 2)
        api_stream_close(oldest);
    return true;
}

bool api_streams_allow_transaction(const struct api_streams *all, uint64_t database_id)
{
    const struct api *a = all->api;
    const uint32_t open = a->transaction_count;
    uint32_t own = 0;

    if (open >= a->transactions.open_max)
        return false;
    if (!api_has_databases(a))
        return true;
    const struct catalog_record *record = catalog_find_id(node_catalog(a->node), database_id);
    const uint64_t max = record ? record->database.settings[WIRE_DATABASE_TRANSACTIONS] : 0;
    if ((max == 0 || open < max) && catalog_share_allows(open, open, 1, a->transactions.open_max))
        return true; /* even if all open transactions were of this database */
    for (uint32_t i = 0; i < all->cap; i++) {
        const struct api_stream *other = all->slots[i];
        if (other && other->transaction && other->database_id == database_id)
            own++;
    }
    return (max == 0 || own < max) && catalog_share_allows(own, open, 1, a->transactions.open_max);
}

bool api_stream_may_begin(const struct api_stream *s)
{
    return api_streams_allow_transaction(s->all, s->database_id);
}

/* total: the sum of bytes_of for all streams. */
static bool exceeds_share(const struct api_streams *all, uint64_t database_id,
                          size_t (*bytes_of)(const struct api_stream *s), size_t total, size_t more,
                          size_t max)
{
    size_t own = 0;

    if (!api_has_databases(all->api) || catalog_share_allows(total, total, more, max))
        return false;
    for (uint32_t i = 0; i < all->cap; i++)
        if (all->slots[i] && all->slots[i]->database_id == database_id)
            own += bytes_of(all->slots[i]);
    return !catalog_share_allows(own, total, more, max);
}

static size_t record_bytes_of(const struct api_stream *s)
{
    return s->transaction ? s->transaction->record.counted_bytes : 0;
}

bool api_streams_records_exceed_share(const struct api *a, uint64_t database_id, size_t more)
{
    return exceeds_share(a->streams, database_id, record_bytes_of, a->bytes.transactions, more,
                         a->limits.all_record_bytes);
}

void api_streams_conflict_note(struct api *a, uint64_t database_id)
{
    struct conflict *all = a->streams->conflicts, *place = all;

    for (struct conflict *c = all; c < all + CONFLICTS_MAX && place->database_id != database_id;
         c++)
        if (c->database_id == database_id || c->until_ns < place->until_ns)
            place = c;
    *place = (struct conflict){database_id, env_now_ns(a->env) + LIMIT_TURNS_MS * ENV_MS_NS};
}

bool api_streams_had_conflict(const struct api *a, uint64_t database_id)
{
    const struct conflict *all = a->streams->conflicts;

    for (const struct conflict *c = all; c < all + CONFLICTS_MAX; c++)
        if (c->database_id == database_id && env_now_ns(a->env) < c->until_ns)
            return true;
    return false;
}

int api_stream_open(const struct api_request *r, bool fixed, struct api_stream **out)
{
    struct api_streams *all = r->conn->api->streams;
    struct api_stream *s = mem_zalloc(sizeof(*s));
    uint32_t slot = 0;

    if (!s)
        return ERR_NOMEM;
    const int rc = share_make_room(all, r->database_id) ? slot_find(all, &slot) : ERR_FULL;
    if (rc) {
        mem_free(s);
        return rc;
    }
    s->all = all;
    s->slot = slot;
    s->owner = owner_of(r);
    (void)text_copy(s->database, sizeof(s->database), r->database);
    s->database_id = r->database_id;
    s->fixed = fixed;
    s->session = (struct wire_session){.own = true,
                                       .has_settings = !fixed,
                                       .transaction = fixed,
                                       .settings = fixed ? 0 : WIRE_SETTING_FOREIGN_KEYS};
    buf_init(&s->savepoints, LIMIT_STREAM_SAVEPOINTS * sizeof(uint64_t));
    baton_renew(s);
    if (fixed)
        baton_index_set(s);
    list_init(&s->link);
    all->slots[slot] = s;
    all->count++;
    *out = s;
    return 0;
}

/* ---- batons ---------------------------------------------------------------------------------- */

void api_stream_keep(struct api_stream *s)
{
    struct api_streams *all = s->all;

    ASSERT(s->idle_ns == 0);
    if (!s->fixed)
        baton_renew(s);
    s->idle_ns = env_now_ns(all->api->env);
    list_push_back(&all->idle, &s->link);
    if (!env_timer_armed(&all->timer) || all->timer.due_ns > deadline_ns(s))
        env_timer_arm(&all->timer, deadline_ns(s) > s->idle_ns ? deadline_ns(s) - s->idle_ns : 0);
}

/* Compares in constant time. given: valid. */
static bool baton_equal(struct slice given, const char *baton)
{
    uint8_t differs = (uint8_t)baton[given.len];

    for (size_t i = 0; i < given.len; i++)
        differs |= (uint8_t)(given.data[i] ^ (uint8_t)baton[i]);
    return differs == 0;
}

static bool baton_valid(struct slice baton)
{
    for (size_t i = 0; i < baton.len; i++)
        if ((baton.data[i] < '0' || baton.data[i] > '9') &&
            (baton.data[i] < 'a' || baton.data[i] > 'f'))
            return false;
    return baton.len == AT_DATABASE || baton.len == API_BATON_MAX - 1;
}

static uint64_t baton_field(struct slice baton, size_t from, size_t to)
{
    uint64_t value;

    (void)hex_parse(slice_of(baton.data + from, to - from), &value); /* the baton is valid */
    return value;
}

enum api_baton_origin api_baton_origin(const struct api *a, struct slice baton, uint32_t *address)
{
    if (!baton_valid(baton))
        return API_BATON_INVALID;
    *address = (uint32_t)baton_field(baton, 0, AT_START);
    if (a->node && *address != node_http_address(a->node))
        return API_BATON_OTHER_NODE;
    if (baton_field(baton, AT_START, AT_SLOT) == a->streams->start)
        return API_BATON_THIS_START;
    return API_BATON_EARLIER_START;
}

uint64_t api_baton_transaction(const struct api_request *r, struct slice baton)
{
    return prng_hash(owner_of(r), baton.data, baton.len) | 1;
}

/* Its node may have applied nothing yet, but 0 would mean that no client can ask for the outcome. The
 * first entry of a log is never a commit. */
uint64_t api_baton_begin_index(struct slice baton)
{
    return baton_valid(baton) ? max_u64(baton_field(baton, AT_INDEX, AT_DATABASE), 1) : 0;
}

bool api_baton_has_database(struct slice baton, uint64_t database_id)
{
    if (!baton_valid(baton))
        return false;
    const uint64_t digits =
        baton.len > AT_DATABASE ? baton_field(baton, AT_DATABASE, baton.len) : 0;
    return digits == database_digits(database_id);
}

static struct api_stream *stream_of_baton(struct api *a, struct slice baton)
{
    struct api_streams *all = a->streams;

    if (!baton_valid(baton))
        return NULL;
    uint64_t slot = baton_field(baton, AT_SLOT, AT_SECRET);
    struct api_stream *s = slot < all->cap ? all->slots[slot] : NULL;
    return s && baton_equal(baton, s->baton) ? s : NULL;
}

bool api_stream_is_elsewhere(const struct api_request *r, struct slice baton)
{
    const struct api_stream *s = stream_of_baton(r->conn->api, baton);

    return s && s->owner == owner_of(r) && !slice_equal_str(r->database, s->database);
}

struct api_stream *api_stream_find(const struct api_request *r, struct slice baton)
{
    struct api_stream *s = stream_of_baton(r->conn->api, baton);

    return s && slice_equal_str(r->database, s->database) ? s : NULL;
}

bool api_stream_is_busy(const struct api_request *r, struct slice baton)
{
    const struct api_stream *s = api_stream_find(r, baton);

    return s && s->idle_ns == 0 && s->fixed && s->owner == owner_of(r);
}

struct api_stream *api_stream_take(struct api_request *r, struct slice baton, bool fixed)
{
    struct api_stream *s = api_stream_find(r, baton);

    if (!s || s->idle_ns == 0 || s->fixed != fixed || s->owner != owner_of(r))
        return NULL;
    s->idle_ns = 0;
    list_remove(&s->link);
    r->database_id = s->database_id;
    return s;
}

/* ---- stored texts ---------------------------------------------------------------------------- */

static struct api_stored *text_find(struct api_stream *s, int32_t id)
{
    for (uint32_t i = 0; i < s->text_count; i++)
        if (s->texts[i].id == id)
            return &s->texts[i];
    return NULL;
}

void api_stream_remove_text(struct api_stream *s, int32_t id)
{
    struct api_stored *t = text_find(s, id);

    if (!t)
        return;
    s->text_bytes -= t->len;
    s->all->text_bytes -= t->len;
    mem_free(t->sql);
    *t = s->texts[--s->text_count];
}

static size_t text_bytes_of(const struct api_stream *s)
{
    return s->text_bytes;
}

int api_stream_store_text(struct api_stream *s, int32_t id, struct slice sql)
{
    if (text_find(s, id))
        return ERR_EXISTS;
    if (s->text_count == s->all->api->limits.stream_texts ||
        sql.len > LIMIT_STREAM_TEXT_BYTES - s->text_bytes ||
        s->all->text_bytes + sql.len > LIMIT_STREAMS_TEXT_BYTES ||
        exceeds_share(s->all, s->database_id, text_bytes_of, s->all->text_bytes, sql.len,
                      LIMIT_STREAMS_TEXT_BYTES))
        return ERR_FULL;
    struct api_stored *texts =
        mem_realloc(s->texts, mem_array_bytes(s->text_count + 1, sizeof(*texts)));
    if (!texts)
        return ERR_NOMEM;
    s->texts = texts;
    const struct mem_scope outer = mem_enter(
        node_memory_account(s->all->api->node, s->database_id, NODE_MEMORY_INPUT), MEM_STRICT);
    uint8_t *copy = mem_alloc(sql.len);
    (void)mem_leave(outer);
    if (!copy)
        return ERR_NOMEM;
    if (sql.len > 0)
        memcpy(copy, sql.data, sql.len);
    texts[s->text_count++] = (struct api_stored){.id = id, .len = sql.len, .sql = copy};
    s->text_bytes += sql.len;
    s->all->text_bytes += sql.len;
    return 0;
}

bool api_stream_text(struct api_stream *s, int32_t id, struct slice *sql)
{
    const struct api_stored *t = text_find(s, id);

    if (t)
        *sql = slice_of(t->sql, t->len);
    return t != NULL;
}

/* ---- the transaction and its savepoints ------------------------------------------------------ */

void api_stream_transaction_end(struct api_stream *s)
{
    api_transaction_end(s->transaction);
    s->transaction = NULL;
    s->begin_may_replace = false;
    buf_reset(&s->savepoints, 0);
}

void api_streams_on_writer_lost(void *api, const struct wire_writer_lost *lost)
{
    const struct api_streams *all = ((struct api *)api)->streams;

    for (uint32_t i = 0; i < all->cap; i++) {
        struct api_transaction *t = all->slots[i] ? all->slots[i]->transaction : NULL;
        if (!t || t->number != lost->number || t->database_id != lost->database_id)
            continue;
        t->writer_term = 0;
        if (lost->is_ended)
            (void)api_transaction_abort(t, API_TRANSACTION_ENDED_TEXT);
        return;
    }
}

size_t api_stream_savepoint_depth(const struct api_stream *s, uint64_t name)
{
    const struct slice all = buf_slice(&s->savepoints);
    size_t depth = all.len / sizeof(name);

    while (depth > 0 && memcmp(all.data + (depth - 1) * sizeof(name), &name, sizeof(name)) != 0)
        depth--;
    return depth;
}

bool api_stream_savepoint_push(struct api_stream *s, uint64_t name)
{
    if (buf_append(&s->savepoints, &name, sizeof(name)) == 0)
        return true;
    buf_truncate(&s->savepoints, buf_len(&s->savepoints)); /* clears the error */
    return false;
}

void api_stream_savepoints_follow(struct api_stream *s, const struct sql_control *c, bool succeeded)
{
    size_t depth = c->kind >= SQL_CONTROL_SAVEPOINT ? api_stream_savepoint_depth(s, c->name) : 0;
    /* A savepoint is pushed before its statement runs, so a failure must remove it again. */
    bool removes = c->kind == SQL_CONTROL_SAVEPOINT ? !succeeded : succeeded;

    if (depth == 0 || !removes)
        return;
    if (c->kind != SQL_CONTROL_ROLLBACK_TO) /* which keeps the savepoint that it names */
        depth--;
    if (depth == 0)
        api_stream_transaction_end(s);
    else
        buf_truncate(&s->savepoints, depth * sizeof(c->name));
}

/* ---- usage ----------------------------------------------------------------------------------- */

void api_streams_usage(const struct api *a, limit_usage_fn *visit, void *ctx)
{
    const struct api_streams *all = a->streams;
    uint64_t count = 0, text_bytes = 0, transactions = 0, record_bytes = 0;

    for (uint32_t i = 0; i < all->cap; i++) {
        const struct api_stream *s = all->slots[i];
        if (!s)
            continue;
        count++;
        visit(ctx, "stored texts of a stream", s->text_count, a->limits.stream_texts);
        for (uint32_t k = 0; k < s->text_count; k++)
            text_bytes += s->texts[k].len;
        if (!s->transaction)
            continue;
        transactions++;
        record_bytes += s->transaction->record.counted_bytes;
        visit(ctx, "bytes of the record of a transaction", s->transaction->record.counted_bytes,
              a->limits.record_bytes);
    }
    for (const struct list *l = a->imports.next; l != &a->imports; l = l->next)
        transactions += LIST_ENTRY(l, struct api_import, link)->transaction != NULL;
    visit(ctx, "streams", count, a->limits.streams);
    visit(ctx, "counted streams", all->count, count);
    visit(ctx, "bytes of stored texts", text_bytes, LIMIT_STREAMS_TEXT_BYTES);
    visit(ctx, "counted bytes of stored texts", all->text_bytes, text_bytes);
    visit(ctx, "open transactions", transactions, a->transactions.open_max);
    visit(ctx, "counted transactions", a->transaction_count, transactions);
    visit(ctx, "bytes of the records of transactions", record_bytes, a->limits.all_record_bytes);
    visit(ctx, "counted bytes of records", a->bytes.transactions, record_bytes);
}

/* ---- /status --------------------------------------------------------------------------------- */

static void transaction_show(cJSON *list, const struct api_stream *s, bool with_values)
{
    const struct api_transaction *t = s->transaction;
    char redacted[sizeof(t->last_statement)];
    uint64_t now = env_now_ns(s->all->api->env);
    cJSON *item = cJSON_CreateObject();

    api_json_tree_duration(item, "age", (int64_t)(now - t->began_ns));
    api_json_tree_text(item, "id", s->baton);
    api_json_tree_duration(item, "idle", t->pending.request ? 0 : (int64_t)(now - t->used_ns));
    if (with_values)
        api_json_tree_text(item, "last_statement", t->last_statement);
    else if (!s->all->api->auth_queue) /* the permission `status` does not include the schema */
        api_json_tree_text(
            item, "last_statement",
            sql_redact_unchecked(slice_str(t->last_statement), redacted, sizeof(redacted)));
    api_json_tree_text(
        item, "mode",
        sql_transaction_mode_name(t->is_concurrent ? SQL_TRANSACTION_CONCURRENT : t->mode));
    if (env_timer_armed(&t->step.pause))
        api_json_tree_text(item, "reason", "no_leader");
    api_json_tree_text(item, "state", api_transaction_state_name(t));
    api_json_tree_u64(item, "statements", t->statement_count);
    api_json_tree_add(list, NULL, item);
}

void api_streams_show(const struct api *a, struct slice database, cJSON *parent, bool with_values)
{
    const struct api_streams *all = a->streams;
    const struct catalog_record *record =
        a->node ? catalog_find(node_catalog(a->node), database) : NULL;
    if (!record && database.len > 0)
        return; /* no database has this name */
    const uint64_t id = record ? record->database.id : 0;
    cJSON *list = NULL;

    for (uint32_t i = 0; i < all->cap; i++) {
        const struct api_stream *s = all->slots[i];
        if (!s || !s->transaction || s->database_id != id)
            continue;
        if (!list)
            list = api_json_tree_array(parent, "transactions");
        if (list && api_transaction_is_open(s->transaction))
            transaction_show(list, s, with_values);
    }
}
