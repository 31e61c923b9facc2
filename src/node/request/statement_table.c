/* statement_table.c — see statement_table.h. A database that needs room removes its own cheap
 * statements. It takes room from another one only if the node is at its limit, and only what that
 * database has beyond an equal share. */
#include "request_module_int.h"

enum {
    CHAINS = 4096,
    DECAY = 4096,    /* weights are halved after about 3,000 removals */
    DONORS_MAX = 64, /* tables that are examined in order to take room */
    CALL_COST_NS = 1000,
};

struct statement_table {
    struct list link, entries;
    struct catalog_record *database;
    uint64_t bytes; /* of its entries */
    uint64_t omitted_calls;
};

struct statement_entry {
    struct list link;
    struct statement_entry *next; /* in its chain */
    struct statement_table *table;
    uint64_t
        weight; /* its time in nanoseconds, reduced whenever another entry is removed instead */
    struct node_statement statement;
    char text[];
};

static struct statement_entry **chain_of(const struct statement_tables *all,
                                         const struct statement_table *t, uint64_t id)
{
    return &all->chains[(id + t->database->database.id) % CHAINS];
}

static struct statement_entry *entry_find(const struct statement_tables *all,
                                          const struct statement_table *t, uint64_t id)
{
    struct statement_entry *e = t ? *chain_of(all, t, id) : NULL;

    while (e && (e->statement.id != id || e->table != t))
        e = e->next;
    return e;
}

static void entry_remove(struct statement_tables *all, struct statement_entry *e)
{
    struct statement_entry **at = chain_of(all, e->table, e->statement.id);
    const size_t bytes = sizeof(*e) + e->statement.sql.len;

    ASSERT(e->table->bytes >= bytes);
    while (*at != e)
        at = &(*at)->next;
    *at = e->next;
    list_remove(&e->link);
    e->table->omitted_calls += e->statement.totals.calls;
    e->table->bytes -= bytes;
    all->bytes -= bytes;
    mem_free(e);
}

/* Only the older half is compared, so that a new statement has time to gain weight. */
static void cheap_entry_remove(struct statement_tables *all, struct statement_table *t)
{
    struct statement_entry *cheapest = LIST_ENTRY(t->entries.next, struct statement_entry, link);
    uint64_t bytes = 0;

    ASSERT(t->bytes > 0);
    for (struct list *l = t->entries.next; bytes <= t->bytes / 2; l = l->next) {
        struct statement_entry *e = LIST_ENTRY(l, struct statement_entry, link);
        bytes += sizeof(*e) + e->statement.sql.len;
        e->weight -= e->weight / DECAY;
        if (e->weight < cheapest->weight)
            cheapest = e;
    }
    entry_remove(all, cheapest);
}

/* Returns the table that must give up an entry, so that t can grow by `bytes`. */
static struct statement_table *donor_find(struct statement_tables *all, struct statement_table *t,
                                          size_t bytes)
{
    const uint64_t share = min_u64(all->bytes_max / all->count, STATEMENT_TABLE_BYTES);

    for (int i = 0; i < DONORS_MAX && t->bytes + bytes <= share; i++) {
        struct statement_table *first = LIST_ENTRY(all->all.next, struct statement_table, link);
        if (first->bytes > share)
            return first;
        list_remove(&first->link);
        list_push_back(&all->all, &first->link);
    }
    return t;
}

static struct statement_table *table_get(struct statement_tables *all,
                                         struct catalog_record *database)
{
    if (database->statements)
        return database->statements;
    if (!all->chains)
        all->chains = mem_zalloc(CHAINS * sizeof(struct statement_entry *));
    struct statement_table *t = all->chains ? mem_zalloc(sizeof(*t)) : NULL;
    if (!t)
        return NULL;
    t->database = database;
    list_init(&t->entries);
    list_push_back(&all->all, &t->link);
    all->count++;
    database->statements = t;
    return t;
}

static struct statement_entry *entry_new(struct statement_tables *all, struct statement_table *t,
                                         uint64_t id, struct slice text)
{
    const size_t bytes = sizeof(struct statement_entry) + text.len;

    while (t->bytes + bytes > STATEMENT_TABLE_BYTES || all->bytes + bytes > all->bytes_max) {
        struct statement_table *donor = donor_find(all, t, bytes);
        if (donor->bytes == 0)
            return NULL;
        cheap_entry_remove(all, donor);
    }
    struct statement_entry *e = mem_zalloc(bytes);
    if (!e)
        return NULL;
    e->table = t;
    e->statement.id = id;
    e->statement.sql = slice_of(memcpy(e->text, text.data, text.len), text.len);
    e->next = *chain_of(all, t, id);
    *chain_of(all, t, id) = e;
    list_push_back(&t->entries, &e->link);
    t->bytes += bytes;
    all->bytes += bytes;
    return e;
}

bool statement_table_has(const struct statement_tables *all, const struct catalog_record *database,
                         uint64_t id)
{
    return entry_find(all, database->statements, id) != NULL;
}

void statement_table_add(struct statement_tables *all, struct catalog_record *database,
                         const struct db_call *call, struct slice text, uint64_t now_ns)
{
    const struct db_call_totals *totals = &call->totals;
    struct statement_entry *e = entry_find(all, database->statements, call->id);

    if (!e) { /* the tables have their own limit, so they use no account of the budget */
        const struct mem_scope outer = mem_enter(NULL, MEM_COUNTED);
        struct statement_table *t = table_get(all, database);
        e = t && text.len > 0 ? entry_new(all, t, call->id, text) : NULL;
        (void)mem_leave(outer);
        if (t && !e)
            t->omitted_calls += totals->calls;
    }
    if (!e)
        return;
    db_call_totals_add(&e->statement.totals, totals);
    e->statement.buckets[call->bucket] += totals->calls;
    e->weight += totals->total_ns + totals->calls * CALL_COST_NS;
    if (totals->calls == 0)
        return;
    e->statement.last_ns = now_ns;
    e->statement.last_scan_steps = totals->scan_steps ? totals->scan_steps / totals->calls : 0;
}

/* ---- whole tables ---------------------------------------------------------------------------- */

static void table_free(struct statement_tables *all, struct statement_table *t)
{
    for (struct list *l = t->entries.next, *next; l != &t->entries; l = next) {
        next = l->next;
        entry_remove(all, LIST_ENTRY(l, struct statement_entry, link));
    }
    ASSERT(t->bytes == 0);
    t->database->statements = NULL;
    list_remove(&t->link);
    all->count--;
    mem_free(t);
}

static void tables_free(struct statement_tables *all)
{
    for (struct list *l = all->all.next, *next; all->count > 0; l = next) {
        next = l->next;
        table_free(all, LIST_ENTRY(l, struct statement_table, link));
    }
    ASSERT(all->bytes == 0);
}

void node_statements_reset(struct node *n, const struct catalog_record *database)
{
    if (!database)
        tables_free(&n->request->statements);
    else if (database->statements)
        table_free(&n->request->statements, database->statements);
}

static uint64_t table_visit(const struct statement_table *t, node_statement_fn *visit, void *ctx)
{
    for (const struct list *l = t->entries.next; l != &t->entries; l = l->next)
        visit(ctx, t->database, &LIST_ENTRY(l, struct statement_entry, link)->statement);
    return t->omitted_calls;
}

uint64_t node_statements_visit(const struct node *n, const struct catalog_record *database,
                               node_statement_fn *visit, void *ctx)
{
    const struct list *all = &n->request->statements.all;
    uint64_t omitted = 0;

    if (database)
        return database->statements ? table_visit(database->statements, visit, ctx) : 0;
    for (const struct list *l = all->next; l != all; l = l->next)
        omitted += table_visit(LIST_ENTRY(l, struct statement_table, link), visit, ctx);
    return omitted;
}

void statement_tables_init(struct statement_tables *all, uint64_t bytes_max)
{
    *all = (struct statement_tables){.bytes_max = bytes_max};
    list_init(&all->all);
}

void statement_tables_fini(struct statement_tables *all)
{
    tables_free(all);
    mem_free(all->chains);
}

void statement_tables_usage(const struct statement_tables *all, limit_usage_fn *visit, void *ctx)
{
    uint64_t bytes = 0, largest = 0;

    for (const struct list *l = all->all.next; l != &all->all; l = l->next) {
        const struct statement_table *t = LIST_ENTRY(l, struct statement_table, link);
        bytes += t->bytes;
        largest = max_u64(largest, t->bytes);
    }
    visit(ctx, "bytes of the statements of a database", largest, STATEMENT_TABLE_BYTES);
    visit(ctx, "bytes of statements", bytes, all->bytes_max);
    visit(ctx, "counted bytes of statements", all->bytes, bytes);
}
