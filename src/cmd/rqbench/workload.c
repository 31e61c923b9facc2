/* workload.c — parses workloads and creates requests from them. */
#include "workload.h"

#include <rq/json.h>
#include <rq/util/assert.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

enum {
    TEXT_MAX = 16 * 1024 * 1024,
    STR_MAX = 1024 * 1024,
    WEIGHT_MAX = 1000000,
    BATCH_MAX = 100000,
    /* Until its value is known, :result(N) is this byte, which JSON cannot contain, and '0' + N. */
    RESULT_MARK = 1,
};

void workload_init(struct workload *w, uint64_t seed, int64_t seq)
{
    memset(w, 0, sizeof(*w));
    arena_init(&w->arena, TEXT_MAX);
    prng_init(&w->prng, seed);
    w->seq = seq;
}

void workload_fini(struct workload *w)
{
    arena_fini(&w->arena);
}

/* ---- requests -------------------------------------------------------------------------------- */

static void put_text(struct json_writer *json, struct prng *prng, int64_t len, const char *alphabet)
{
    const size_t choices = strlen(alphabet);
    struct buf text;
    buf_init(&text, STR_MAX);
    uint8_t *letters = buf_reserve(&text, (size_t)len);
    for (int64_t i = 0; letters && i < len; i++)
        letters[i] = (uint8_t)alphabet[prng_below(prng, choices)];
    buf_commit(&text, letters ? (size_t)len : 0);
    json_string(json, buf_slice(&text));
    buf_fini(&text);
}

/* integers: the values of the entry so far; receives this one. */
static void put_value(struct workload *w, struct json_writer *json, const struct workload_entry *e,
                      uint32_t at, int64_t *integers)
{
    const struct workload_value *v = &e->values[at];
    switch (v->kind) {
    case WORKLOAD_STR:
        put_text(json, &w->prng, v->high, "abcdefghijklmnopqrstuvwxyz");
        return;
    case WORKLOAD_HEX:
        put_text(json, &w->prng, v->high, "0123456789ABCDEF");
        return;
    case WORKLOAD_RESULT: {
        const uint8_t mark[] = {RESULT_MARK, (uint8_t)('0' + v->high)};
        json_raw(json, slice_of(mark, sizeof(mark)));
        return;
    }
    case WORKLOAD_SEQ:
        integers[at] = w->seq++;
        break;
    case WORKLOAD_RAND:
        integers[at] = v->low + (int64_t)prng_below(&w->prng, (uint64_t)(v->high - v->low) + 1);
        break;
    case WORKLOAD_SAME:
        integers[at] = integers[v->high - 1];
        break;
    }
    json_i64(json, integers[at]);
}

static void put_statement(struct workload *w, struct json_writer *json,
                          const struct workload_entry *e, uint32_t number, int64_t *integers)
{
    const struct workload_statement *s = &e->statements[number];
    const uint32_t first = number > 0 ? s[-1].values_end : 0;
    if (first == s->values_end) {
        json_string(json, s->sql);
        return;
    }
    json_array_begin(json);
    json_string(json, s->sql);
    for (uint32_t i = first; i < s->values_end; i++)
        put_value(w, json, e, i, integers);
    json_array_end(json);
}

static const struct workload_entry *entry_choose(struct workload *w)
{
    uint64_t at = prng_below(&w->prng, w->weight_sum);
    uint32_t i = 0;
    while (at >= w->entries[i].weight)
        at -= w->entries[i++].weight;
    return &w->entries[i];
}

const struct workload_entry *workload_next(struct workload *w, struct buf *body)
{
    ASSERT(w->entry_count > 0);
    const struct workload_entry *e = entry_choose(w);
    const uint32_t total = e->batch * e->statement_count, each = e->interactive ? 1 : total;
    int64_t integers[WORKLOAD_VALUES_MAX] = {0};
    for (uint32_t first = 0; first < total; first += each) {
        struct json_writer json;
        json_writer_init(&json, body, false, 0);
        json_array_begin(&json);
        for (uint32_t n = first; n < first + each; n++)
            put_statement(w, &json, e, n % e->statement_count, integers);
        json_array_end(&json);
        if (e->interactive)
            (void)buf_append_byte(body, '\n');
    }
    return e;
}

void workload_line_complete(struct slice line, const int64_t *results, struct buf *out)
{
    (void)buf_append_slice(out, text_cut(&line, RESULT_MARK));
    while (line.len > 0) {
        struct json_writer json;
        json_writer_init(&json, out, false, 0);
        json_i64(&json, results[line.data[0] - '1']);
        line = slice_of(line.data + 1, line.len - 1);
        (void)buf_append_slice(out, text_cut(&line, RESULT_MARK));
    }
}

/* ---- text form ------------------------------------------------------------------------------- */

static bool take_number(struct slice *from, int64_t max, int64_t *out)
{
    struct slice s = *from;
    bool negative = text_take(&s, "-");
    size_t digits = s.len;
    *out = 0;
    for (; s.len > 0 && s.data[0] >= '0' && s.data[0] <= '9'; s = slice_of(s.data + 1, s.len - 1)) {
        *out = *out * 10 + (s.data[0] - '0');
        if (*out > max)
            return false;
    }
    if (s.len == digits)
        return false;
    *out = negative ? -*out : *out;
    *from = s;
    return true;
}

/* Parses "N)". */
static bool take_count(struct slice *from, int64_t *out)
{
    return take_number(from, STR_MAX, out) && text_take(from, ")") && *out >= 0;
}

/* Parses a value, such as :rand(A,B), at the start of text. */
static bool take_value(struct slice *text, struct workload_value *v)
{
    static const int64_t limit = INT64_C(1) << 53; /* all JSON parsers represent it exactly */
    struct slice s = *text;
    bool ok = false;
    v->low = v->high = 0;
    if (text_take(&s, ":seq")) {
        v->kind = WORKLOAD_SEQ;
        ok = true;
    } else if (text_take(&s, ":rand(")) {
        v->kind = WORKLOAD_RAND;
        ok = take_number(&s, limit, &v->low) && text_take(&s, ",") &&
             take_number(&s, limit, &v->high) && text_take(&s, ")") && v->low <= v->high;
    } else if (text_take(&s, ":str(")) {
        v->kind = WORKLOAD_STR;
        ok = take_count(&s, &v->high);
    } else if (text_take(&s, ":hex(")) {
        v->kind = WORKLOAD_HEX;
        ok = take_count(&s, &v->high);
    } else if (text_take(&s, ":same(")) {
        v->kind = WORKLOAD_SAME;
        ok = take_count(&s, &v->high);
    } else if (text_take(&s, ":result(")) {
        v->kind = WORKLOAD_RESULT;
        ok = take_count(&s, &v->high);
    }
    if (ok)
        *text = s;
    return ok;
}

static bool is_earlier_integer(const struct workload_entry *e, int64_t number)
{
    if (number < 1 || number > e->value_count)
        return false;
    const enum workload_kind kind = e->values[number - 1].kind;
    return kind == WORKLOAD_SEQ || kind == WORKLOAD_RAND || kind == WORKLOAD_SAME;
}

static bool is_earlier_request(const struct workload_entry *e, int64_t number)
{
    return e->interactive && number >= 1 && number <= e->statement_count;
}

/* Adds sql to the entry, with a ? in place of each value; text in quotes is not changed. */
static int sql_store(struct workload *w, struct workload_entry *e, struct slice sql,
                     struct err_text *why)
{
    struct buf out;
    bool quoted = false;
    int rc = 0;
    if (e->statement_count == WORKLOAD_STATEMENTS_MAX)
        return err_set(why, ERR_INVALID, "more than %d statements in an entry",
                       WORKLOAD_STATEMENTS_MAX);
    buf_init(&out, TEXT_MAX);
    while (sql.len > 0 && rc == 0) {
        struct workload_value v;
        if (sql.data[0] == '\'')
            quoted = !quoted;
        if (quoted || !take_value(&sql, &v)) {
            (void)buf_append_byte(&out, sql.data[0]);
            sql = slice_of(sql.data + 1, sql.len - 1);
        } else if (e->value_count == WORKLOAD_VALUES_MAX) {
            rc = err_set(why, ERR_INVALID, "more than %d values in an entry", WORKLOAD_VALUES_MAX);
        } else if (v.kind == WORKLOAD_SAME && !is_earlier_integer(e, v.high)) {
            rc = err_set(why, ERR_INVALID, ":same needs the number of an earlier integer value");
        } else if (v.kind == WORKLOAD_RESULT && !is_earlier_request(e, v.high)) {
            rc = err_set(why, ERR_INVALID,
                         ":result needs the number of an earlier statement of a transaction");
        } else {
            if (v.kind == WORKLOAD_RESULT)
                e->statements[v.high - 1].result_is_used = true;
            e->values[e->value_count++] = v;
            (void)buf_append_byte(&out, '?');
        }
    }
    const char *copy = arena_dup(&w->arena, buf_slice(&out).data, buf_len(&out));
    if (rc == 0 && (out.failed || !copy))
        rc = err_set(why, ERR_NOMEM, "the workload is too large");
    e->statements[e->statement_count++] = (struct workload_statement){
        .sql = slice_of(copy, buf_len(&out)), .values_end = e->value_count};
    buf_fini(&out);
    return rc;
}

static int entry_add(struct workload *w, struct slice path, uint32_t weight, uint32_t batch,
                     struct workload_entry **out)
{
    const char *copy = arena_dup(&w->arena, path.data, path.len);
    if (!copy || w->entry_count == WORKLOAD_ENTRIES_MAX)
        return ERR_NOMEM;
    *out = &w->entries[w->entry_count++];
    memset(*out, 0, sizeof(**out));
    (*out)->path = slice_of(copy, path.len);
    (*out)->interactive = text_take(&path, "/db/transaction");
    (*out)->weight = weight;
    (*out)->batch = batch;
    w->weight_sum += weight;
    return 0;
}

int workload_add(struct workload *w, struct slice path, struct slice sql, uint32_t batch)
{
    struct workload_entry *e = NULL;
    const char *copy = arena_dup(&w->arena, sql.data, sql.len);
    int rc = copy ? entry_add(w, path, 1, batch, &e) : ERR_NOMEM;
    if (rc == 0)
        e->statements[e->statement_count++].sql = slice_of(copy, sql.len);
    return rc;
}

static int line_parse(struct workload *w, struct slice line, struct err_text *why)
{
    int64_t weight = 0, batch = 1;
    struct workload_entry *e = NULL;
    if (w->entry_count > 0 && text_take(&line, "+ ")) {
        line = slice_trim(line);
        return sql_store(w, &w->entries[w->entry_count - 1], line, why);
    }
    if (!take_number(&line, WEIGHT_MAX, &weight) || weight < 1 ||
        (text_take(&line, "*") && (!take_number(&line, BATCH_MAX, &batch) || batch < 1)))
        return err_set(why, ERR_INVALID, "expected \"setup SQL\" or \"WEIGHT[*BATCH] PATH SQL\"");
    line = slice_trim(line);
    size_t len = 0;
    while (len < line.len && line.data[len] != ' ' && line.data[len] != '\t')
        len++;
    const struct slice path = slice_of(line.data, len);
    line = slice_of(line.data + len, line.len - len);
    line = slice_trim(line);
    if (path.len == 0 || path.data[0] != '/' || line.len == 0)
        return err_set(why, ERR_INVALID, "expected a path such as /db/query and a statement");
    if (entry_add(w, path, (uint32_t)weight, (uint32_t)batch, &e) != 0)
        return err_set(why, ERR_INVALID, "more than %d entries", WORKLOAD_ENTRIES_MAX);
    return sql_store(w, e, line, why);
}

static int setup_add(struct workload *w, struct slice sql, struct err_text *why)
{
    const char *copy = arena_dup(&w->arena, sql.data, sql.len);
    if (!copy || w->setup_count == WORKLOAD_SETUP_MAX)
        return err_set(why, ERR_INVALID, "more than %d setup statements", WORKLOAD_SETUP_MAX);
    w->setup[w->setup_count++] = slice_of(copy, sql.len);
    return 0;
}

int workload_parse(struct workload *w, struct slice text, struct err_text *why)
{
    struct err_text reason;
    if (text_file_begin(&text, why) != 0)
        return ERR_INVALID;
    for (uint32_t number = 1; text.len > 0; number++) {
        struct slice line = slice_trim(text_cut(&text, '\n'));
        if (line.len == 0 || line.data[0] == '#')
            continue;
        int rc =
            text_take(&line, "setup ") ? setup_add(w, line, &reason) : line_parse(w, line, &reason);
        if (rc != 0)
            return err_set(why, rc, "line %u: %s", number, reason.text);
    }
    if (w->entry_count == 0)
        return err_set(why, ERR_INVALID, "no line has a weight, a path and a statement");
    return 0;
}

/* ---- workloads with names -------------------------------------------------------------------- */

#define ROWS                                                                                       \
    "setup CREATE TABLE IF NOT EXISTS rqbench_rows(id INTEGER PRIMARY KEY, n INTEGER, text "       \
    "TEXT)\n"                                                                                      \
    "setup INSERT OR IGNORE INTO rqbench_rows WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT "  \
    "i+1 FROM c WHERE i<10000) SELECT i, i%100, 'row number ' || i FROM c\n"
#define NEW_ROWS                                                                                   \
    "setup CREATE TABLE IF NOT EXISTS rqbench(id INTEGER PRIMARY KEY, n INTEGER, text TEXT)\n"
#define INSERT " INSERT INTO rqbench(n, text) VALUES(:rand(1,1000000), :str(20))\n"
#define READ " SELECT text FROM rqbench_rows WHERE id = :rand(1,10000)\n"

const char *workload_named(const char *name)
{
    static const struct {
        const char *name, *text;
    } named[] = {
        {"insert", NEW_ROWS "1 /db/execute" INSERT},
        {"batch", NEW_ROWS "1*100 /db/execute" INSERT},
        {"queued", NEW_ROWS "1 /db/execute?queue" INSERT},
        {"read-none", ROWS "1 /db/query?level=none" READ},
        {"read-weak", ROWS "1 /db/query?level=weak" READ},
        {"read-linearizable", ROWS "1 /db/query?level=linearizable" READ},
        {"read-strong", ROWS "1 /db/query?level=strong" READ},
        {"scan", ROWS "1 /db/query SELECT count(*), max(text) FROM rqbench_rows WHERE n = "
                      ":rand(0,99)\n"},
        {"mixed", ROWS NEW_ROWS "90 /db/query" READ "10 /db/execute" INSERT},
        {"counter", "setup CREATE TABLE IF NOT EXISTS rqbench_counter(n INTEGER)\n"
                    "setup INSERT INTO rqbench_counter SELECT 0 WHERE NOT EXISTS (SELECT 1 FROM "
                    "rqbench_counter)\n"
                    "1 /db/execute UPDATE rqbench_counter SET n = n + 1\n"},
    };
    for (size_t i = 0; i < sizeof(named) / sizeof(named[0]); i++)
        if (strcmp(name, named[i].name) == 0)
            return named[i].text;
    return NULL;
}
