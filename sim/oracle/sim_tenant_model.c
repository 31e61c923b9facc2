/* sim_tenant_model.c — compares responses with the models of the databases (sim_tenant_model.h). */
#include "sim_tenant_model.h"
#include "sim_grants.h"
#include <ctype.h>
#include <string.h>

/* Removes the bytes up to the end of the next mark, and returns its number; -1: there is none. */
static int mark_take(struct slice *rest)
{
    enum { START = sizeof(SIM_TENANT_MARK_START) - 1, BYTES = START + 2 };

    for (size_t i = 0; i + BYTES <= rest->len; i++) {
        const uint8_t *at = rest->data + i;
        if (at[START - 1] != '@' || memcmp(at, SIM_TENANT_MARK_START, START) != 0 ||
            !isdigit(at[START]) || !isdigit(at[START + 1]))
            continue;
        *rest = slice_of(at + BYTES, rest->len - i - BYTES);
        return (at[START] - '0') * 10 + at[START + 1] - '0';
    }
    return -1;
}

const struct sim_name *sim_name_find(const struct sim *s, const char *text)
{
    for (uint32_t i = 0; s->tenants && i < SIM_NAMES_MAX; i++)
        if (strcmp(s->tenants->names[i].text, text) == 0)
            return &s->tenants->names[i];
    return NULL;
}

struct sim_visit sim_visit_begin(const struct sim_database *d)
{
    return (struct sim_visit){
        .database = d, .name = d->name, .changes = d->name->changes, .rows = d->rows};
}

bool sim_visit_is_exact(const struct sim_visit *x)
{
    return !x->may_be_stale && x->changes % 2 == 0 && x->changes == x->name->changes;
}

static bool may_reach(const struct sim_visit *x, const struct sim_database *d)
{
    return sim_visit_is_exact(x) ? d == x->database : sim_name_may_be_of(x->name, d);
}

void sim_visit_check_marks(struct sim *s, const struct sim_visit *x, struct slice bytes)
{
    const struct sim_tenant_model *m = s->tenants;

    sim_evaluated(s, SIM_T2);
    for (int mark; (mark = mark_take(&bytes)) >= 0;) {
        bool is_own = false;
        for (const struct sim_database *d = m->databases; d < m->databases + m->count; d++)
            is_own |= may_reach(x, d) &&
                      (d->number == (uint32_t)mark || memchr(d->marks, mark, d->rows_sent));
        if (!is_own)
            sim_violate(s, SIM_T2, "a response of database %u (%s) has the mark of database %d",
                        x->database->number, x->name->text, mark);
    }
}

void sim_tenants_check_envelope(struct sim *s, const char *name, struct slice bytes)
{
    for (uint32_t i = 0; s->tenants && i < SIM_NAMES_MAX; i++) {
        struct sim_visit x = {.name = &s->tenants->names[i], .may_be_stale = true};
        if (x.name->holders == 0 || strcmp(x.name->text, name) != 0)
            continue;
        x.database = &s->tenants->databases[__builtin_ctzll(x.name->holders)];
        sim_visit_check_marks(s, &x, bytes);
        return;
    }
    /* The databases of lease holders have no rows, but their changes can have a gap. */
    const bool is_known = strcmp(name, SIM_COUNTER_DATABASE) == 0 ||
                          strncmp(name, SIM_LEASED_PREFIX, strlen(SIM_LEASED_PREFIX)) == 0;
    if (s->tenants && (!is_known || mark_take(&bytes) >= 0))
        sim_violate(s, SIM_T2, "an envelope has the unknown database %s", name);
}

void sim_tenants_check_default(struct sim *s, struct slice file)
{
    const int mark = s->tenants ? mark_take(&file) : -1;

    if (mark >= 0)
        sim_violate(s, SIM_T2, "the file of `default` has the mark of database %d", mark);
}

struct rows {
    uint8_t marks[SIM_TENANT_ROWS_MAX + 1];
    uint32_t count;
};

static struct rows rows_parse(const char *text)
{
    struct slice rest = slice_str(text);
    struct rows rows = {.count = 0};

    for (int mark; rows.count < sizeof(rows.marks) && (mark = mark_take(&rest)) >= 0;)
        rows.marks[rows.count++] = (uint8_t)mark;
    return rows;
}

static bool begins_with(const struct sim_database *d, const struct rows *rows)
{
    return rows->count <= d->rows_sent && memcmp(rows->marks, d->marks, rows->count) == 0;
}

void sim_visit_check_rows(struct sim *s, const struct sim_visit *x, const char *text)
{
    const struct sim_tenant_model *m = s->tenants;
    const uint32_t least = sim_visit_is_exact(x) ? x->rows : 0;
    const struct rows rows = rows_parse(text);

    sim_evaluated(s, SIM_T1);
    for (const struct sim_database *d = m->databases; d < m->databases + m->count; d++)
        if (may_reach(x, d) && rows.count >= least && begins_with(d, &rows))
            return;
    sim_violate(s, SIM_T1, "database %u (%s) has %u to %u rows, but a read finds %u: %.200s",
                x->database->number, x->name->text, least, x->database->rows_sent, rows.count,
                text);
}

bool sim_database_fits_index(const struct sim_database *d, const char *text, uint64_t index)
{
    const struct rows rows = rows_parse(text);

    for (uint32_t i = 0; i < d->rows; i++)
        if (d->row_indexes[i] != 0 && (d->row_indexes[i] <= index) != (i < rows.count))
            return false;
    return begins_with(d, &rows);
}
