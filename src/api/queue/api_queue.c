/* api_queue.c — the queue of writes as a data structure: its elements, the time of the next batch,
 * and the payload of a batch. Called by api_queue_request.c (adding) and api_queue_flush.c
 * (batches). api_queue_check asserts its invariants. */
#include "api_queue.h"
#include <rq/sql.h>

#include <rq/util/endian.h>
#include <rq/wire/joined.h>
#include <rq/wire/privileges.h>

enum { KEEP_BYTES = 64 * 1024 }; /* size of the batch buffer that is kept between batches */

struct queue_item {
    struct list link;
    uint64_t sequence, entered_ns;
    uint32_t statement_count; /* 0: a marker */
    /* It begins or ends a transaction, which must not include the writes of other requests. */
    bool alone;
    bool is_transaction;
    size_t len, user_len, password_len, privileges_len;
    uint8_t bytes[]; /* payload, user, password, privileges */
};

static struct queue_item *item_of(struct list *l)
{
    return LIST_ENTRY(l, struct queue_item, link);
}

/* Returns the memory of an element, so that the limit in bytes also applies to markers and small
 * statements. */
static size_t item_bytes(size_t len)
{
    return sizeof(struct queue_item) + len;
}

static struct slice item_payload(const struct queue_item *item)
{
    return slice_of(item->bytes, item->len);
}

static struct slice item_user(const struct queue_item *item)
{
    return slice_of(item->bytes + item->len, item->user_len);
}

static struct slice item_password(const struct queue_item *item)
{
    return slice_of(item->bytes + item->len + item->user_len, item->password_len);
}

static struct slice item_privileges(const struct queue_item *item)
{
    return slice_of(item_password(item).data + item->password_len, item->privileges_len);
}

static void item_free(struct queue_item *item)
{
    mem_wipe(item->bytes + item->len, item->user_len + item->password_len);
    mem_free(item);
}

static void secrets_drop(struct api_queue_batch *b)
{
    if (b->secrets.cap > 0)
        mem_wipe(b->secrets.data, b->secrets.cap);
    buf_reset(&b->secrets, 0);
    b->user_len = b->password_len = 0;
}

void api_queue_init(struct api_queue *q, const struct api_queue_config *config, uint64_t start)
{
    memset(q, 0, sizeof(*q));
    q->config = *config;
    if (q->config.capacity == 0)
        q->config.capacity = 1;
    if (q->config.batch_size == 0)
        q->config.batch_size = 1;
    q->bytes_max = LIMIT_QUEUE_BYTES;
    q->batch_bytes = LIMIT_QUEUE_BATCH_BYTES;
    q->start = start;
    q->sequence = start;
    list_init(&q->items);
    list_init(&q->singles);
    list_init(&q->batch.items);
    buf_init(&q->batch.payload, LIMIT_ENTRY_BYTES);
    buf_init(&q->batch.secrets, WIRE_USER_MAX + WIRE_PASSWORD_MAX + WIRE_PRIVILEGES_MAX);
}

static void items_free(struct list *items)
{
    for (struct list *l; (l = list_pop_front(items));)
        item_free(item_of(l));
}

void api_queue_fini(struct api_queue *q)
{
    items_free(&q->items);
    items_free(&q->singles);
    items_free(&q->batch.items);
    buf_fini(&q->batch.payload);
    secrets_drop(&q->batch);
    buf_fini(&q->batch.secrets);
}

bool api_queue_has_room(const struct api_queue *q, size_t len)
{
    /* Always, whatever its size: the limit of one request is lower than that of the queue. */
    if (q->count == 0)
        return true;
    return q->count < q->config.capacity && q->bytes + item_bytes(len) <= q->bytes_max;
}

enum api_queue_transaction api_queue_transaction_of(struct slice payload)
{
    enum api_queue_transaction use = API_QUEUE_TRANSACTION_UNUSED;
    struct slice sql, statement;
    struct wire_cmd c;
    uint32_t params;

    if (wire_cmd_open(payload, false, &c))
        return use;
    while (wire_cmd_next(&c, &sql, &params) == 0) {
        if (sql.len == 0 && use == API_QUEUE_TRANSACTION_UNUSED)
            use = API_QUEUE_TRANSACTION_USED;
        while (sql_split_next(&sql, &statement)) {
            const enum sql_class class_of = sql_classify(statement);
            if (use == API_QUEUE_TRANSACTION_UNUSED &&
                (class_of > SQL_CLASS_ORDINARY || sql_creates_temporary(statement)))
                use = API_QUEUE_TRANSACTION_USED;
            if (class_of != SQL_CLASS_TRANSACTION)
                continue;
            bool begins = sql_begins_with(statement, "BEGIN SAVEPOINT");
            use = begins ? API_QUEUE_TRANSACTION_UNENDED : API_QUEUE_TRANSACTION_USED;
        }
    }
    return use;
}

static void bytes_copy(uint8_t *dst, struct slice s)
{
    if (s.len > 0)
        memcpy(dst, s.data, s.len);
}

static struct queue_item *item_new(const struct api_queue_entry *e)
{
    /* Credentials above the limits cannot be valid, so they are dropped. The same applies to
     * forwarded requests. */
    bool known = e->user.len <= WIRE_USER_MAX && e->password.len <= WIRE_PASSWORD_MAX;
    size_t user_len = known ? e->user.len : 0;
    size_t password_len = known ? e->password.len : 0;
    struct queue_item *item =
        mem_alloc(sizeof(*item) + e->payload.len + user_len + password_len + e->privileges.len);
    if (!item)
        return NULL;
    item->statement_count = e->statement_count;
    item->alone = e->alone;
    item->is_transaction = e->is_transaction;
    item->len = e->payload.len;
    item->user_len = user_len;
    item->password_len = password_len;
    item->privileges_len = e->privileges.len;
    bytes_copy(item->bytes, e->payload);
    bytes_copy(item->bytes + item->len, slice_of(e->user.data, user_len));
    bytes_copy(item->bytes + item->len + user_len, slice_of(e->password.data, password_len));
    bytes_copy(item->bytes + item->len + user_len + password_len, e->privileges);
    return item;
}

int api_queue_add(struct api_queue *q, const struct api_queue_entry *entry, uint64_t now_ns,
                  uint64_t *sequence)
{
    size_t len = entry->payload.len;
    ASSERT(api_queue_has_room(q, len));
    ASSERT((len == 0) == (entry->statement_count == 0));
    if (len + API_QUEUE_KEY_BYTES > LIMIT_ENTRY_BYTES)
        return ERR_TOO_BIG;
    struct queue_item *item = item_new(entry);
    if (!item)
        return ERR_NOMEM;
    item->is_transaction |= q->config.transaction && entry->statement_count > 0;
    item->sequence = ++q->sequence;
    item->entered_ns = now_ns;
    list_push_back(&q->items, &item->link);
    q->count++;
    q->bytes += item_bytes(len);
    *sequence = item->sequence;
    return 0;
}

uint64_t api_queue_due_ns(const struct api_queue *q)
{
    if (!q->batch.under_way && q->single_count > 0)
        return 0;
    if (q->batch.under_way || q->count == 0)
        return UINT64_MAX;
    /* if the queue is smaller than a batch, it is full before the batch is */
    if (q->flushing || q->count >= q->config.batch_size || q->count >= q->config.capacity ||
        q->bytes >= q->batch_bytes)
        return 0;
    if (q->config.timeout_ns == 0)
        return UINT64_MAX;
    const struct queue_item *first = item_of(q->items.next);
    return first->entered_ns + q->config.timeout_ns;
}

/* Returns true if both elements can be in one batch. The leader checks the permissions of one
 * client for the whole batch, so requests of another client wait for the next one. Markers write
 * nothing. */
static bool same_client(const struct queue_item *a, const struct queue_item *b)
{
    return b->statement_count == 0 || (slice_equal(item_user(a), item_user(b)) &&
                                       slice_equal(item_password(a), item_password(b)) &&
                                       slice_equal(item_privileges(a), item_privileges(b)));
}

/* Returns the list from which the next batch is taken. */
static const struct list *batch_source(const struct api_queue *q)
{
    return q->single_count > 0 ? &q->singles : &q->items;
}

/* Returns the first element that writes; NULL: markers only. */
static const struct queue_item *batch_author(const struct api_queue *q)
{
    const struct list *source = batch_source(q);
    for (struct list *l = source->next; l != source; l = l->next)
        if (item_of(l)->statement_count > 0)
            return item_of(l);
    return NULL;
}

static bool needs_own_batch(const struct api_queue *q, const struct queue_item *item)
{
    return item->alone || (item->is_transaction && !q->may_join);
}

/* Returns the number of elements in the next batch. */
static uint32_t batch_measure(struct api_queue *q)
{
    struct api_queue_batch *b = &q->batch;
    const struct queue_item *author = batch_author(q);
    const struct list *source = batch_source(q);
    uint32_t most = q->single_count > 0 ? 1 : q->config.batch_size;
    size_t bytes = 0;
    b->request_count = b->statement_count = 0;
    for (struct list *l = source->next; l != source; l = l->next) {
        const struct queue_item *item = item_of(l);
        bytes += item->len;
        if (b->request_count == most ||
            (b->request_count > 0 &&
             (bytes > q->batch_bytes || needs_own_batch(q, item) || !same_client(author, item) ||
              b->statement_count + item->statement_count > LIMIT_STATEMENTS)))
            break;
        b->request_count++;
        b->statement_count += item->statement_count;
        b->sequence = item->sequence;
        if (needs_own_batch(q, item))
            break;
    }
    return b->request_count;
}

/* Returns the number of requests in the next batch that are no markers. */
static uint32_t batch_write_count(const struct api_queue *q)
{
    struct list *l = batch_source(q)->next;
    uint32_t count = 0;
    for (uint32_t i = 0; i < q->batch.request_count; i++, l = l->next)
        count += item_of(l)->statement_count > 0;
    return count;
}

static void batch_table_write(struct api_queue *q, uint32_t write_count)
{
    struct list *l = batch_source(q)->next;
    wire_joined_begin(&q->batch.payload, write_count);
    for (uint32_t i = 0; i < q->batch.request_count; i++, l = l->next)
        if (item_of(l)->statement_count > 0)
            wire_joined_add(&q->batch.payload, item_of(l)->statement_count,
                            item_of(l)->is_transaction);
}

static int batch_write(struct api_queue *q, uint64_t store_id)
{
    struct api_queue_batch *b = &q->batch;
    uint8_t key[API_QUEUE_KEY_BYTES] = {WIRE_KEY_OF_NODE};
    const uint32_t write_count = batch_write_count(q);
    const bool is_transaction = write_count == 1 && batch_author(q)->is_transaction;
    const uint16_t flags =
        is_transaction ? WIRE_CMD_QUEUED | WIRE_CMD_TRANSACTION : WIRE_CMD_QUEUED;
    put_u64(key + 1, store_id);
    put_u64(key + 9, q->start);
    put_u64(key + 17, b->sequence);
    buf_reset(&b->payload, KEEP_BYTES);
    wire_cmd_begin(&b->payload, WIRE_CMD_EXECUTE, flags, slice_of(key, sizeof(key)));
    if (write_count > 1 && q->may_join)
        batch_table_write(q, write_count);
    const struct list *l = batch_source(q)->next;
    for (uint32_t i = 0; i < b->request_count; i++, l = l->next) {
        const struct queue_item *item = LIST_ENTRY(l, const struct queue_item, link);
        if (item->len > 0)
            wire_cmd_join(&b->payload, item_payload(item));
    }
    return wire_cmd_finish(&b->payload);
}

static int batch_secrets(struct api_queue *q)
{
    struct api_queue_batch *b = &q->batch;
    const struct queue_item *author = batch_author(q);
    secrets_drop(b);
    if (!author || b->statement_count == 0)
        return 0;
    b->user_len = author->user_len;
    b->password_len = author->password_len;
    (void)buf_append_slice(&b->secrets, item_user(author));
    (void)buf_append_slice(&b->secrets, item_password(author));
    return buf_append_slice(&b->secrets, item_privileges(author));
}

/* Moves the elements to the batch, which keeps them until it is complete. The queue has space for
 * others then. */
static void batch_take(struct api_queue *q, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        bool single = q->single_count > 0;
        struct queue_item *item = item_of(list_pop_front(single ? &q->singles : &q->items));
        q->single_count -= single;
        q->count -= !single;
        q->bytes -= single ? 0 : item_bytes(item->len);
        q->taken_bytes += single ? 0 : item_bytes(item->len);
        list_push_back(&q->batch.items, &item->link);
    }
}

int api_queue_batch_begin(struct api_queue *q, uint64_t store_id)
{
    ASSERT(!q->batch.under_way);
    ASSERT(q->count + q->single_count > 0);
    uint32_t count = batch_measure(q);
    ASSERT(count > 0);
    int rc = batch_write(q, store_id);
    if (rc == 0)
        rc = batch_secrets(q);
    /* Only memory can be short: each payload was created by the same builder. */
    if (rc != 0) {
        ASSERT(rc == ERR_NOMEM);
        buf_reset(&q->batch.payload, KEEP_BYTES);
        secrets_drop(&q->batch);
        return rc;
    }
    batch_take(q, count);
    q->batch.under_way = true;
    return 0;
}

void api_queue_batch_split(struct api_queue *q)
{
    ASSERT(q->batch.under_way);
    ASSERT(q->batch.request_count > 1);
    ASSERT(q->single_count == 0);
    for (struct list *l; (l = list_pop_front(&q->batch.items));)
        list_push_back(&q->singles, l);
    q->single_count = q->batch.request_count;
    q->batch.under_way = false;
    buf_reset(&q->batch.payload, KEEP_BYTES);
    secrets_drop(&q->batch);
}

bool api_queue_batch_next(const struct api_queue *q, struct api_queue_member *m)
{
    const struct list *next = (m->link ? m->link : &q->batch.items)->next;

    ASSERT(q->batch.under_way);
    if (next == &q->batch.items)
        return false;
    const struct queue_item *item = LIST_ENTRY(next, const struct queue_item, link);
    *m = (struct api_queue_member){.link = next,
                                   .sequence = item->sequence,
                                   .statement_count = item->statement_count,
                                   .is_transaction = item->is_transaction};
    return true;
}

void api_queue_batch_end(struct api_queue *q)
{
    ASSERT(q->batch.under_way);
    ASSERT(q->batch.sequence > q->finished);
    q->finished = q->batch.sequence;
    for (struct list *l = q->batch.items.next; l != &q->batch.items; l = l->next)
        q->taken_bytes -= item_bytes(item_of(l)->len);
    q->batch.under_way = false;
    items_free(&q->batch.items);
    buf_reset(&q->batch.payload, KEEP_BYTES);
    secrets_drop(&q->batch);
}

uint32_t api_queue_pending(const struct api_queue *q)
{
    return q->count + q->single_count + (q->batch.under_way ? q->batch.request_count : 0);
}

void api_queue_check(const struct api_queue *q)
{
    uint64_t before = q->batch.under_way ? q->batch.sequence : q->finished;
    uint32_t count = 0;
    size_t bytes = 0;
    for (const struct list *l = q->singles.next; l != &q->singles; l = l->next) {
        const struct queue_item *item = LIST_ENTRY(l, const struct queue_item, link);
        ASSERT(item->sequence > before);
        ASSERT(item->sequence <= q->sequence);
        before = item->sequence;
        count++;
    }
    ASSERT(count == q->single_count);
    count = 0;
    for (struct list *l = q->items.next; l != &q->items; l = l->next) {
        const struct queue_item *item = item_of(l);
        ASSERT(item->sequence > before);
        ASSERT(item->sequence <= q->sequence);
        before = item->sequence;
        bytes += item_bytes(item->len);
        count++;
    }
    ASSERT(count == q->count);
    ASSERT(bytes == q->bytes);
    ASSERT((q->taken_bytes > 0) == (q->batch.under_way || q->single_count > 0));
    ASSERT(count <= q->config.capacity);
    ASSERT(q->batch.under_way || buf_len(&q->batch.payload) == 0);
}
