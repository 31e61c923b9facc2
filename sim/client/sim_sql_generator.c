/* sim_sql_generator.c — the grammar of generated SQL (sim_sql_generator.h).
 *
 * There are three tables with the columns id, a, b and c. Each may reference the one before it, in
 * a circle. Triggers write to the table `log`; `fts` is a full-text index. Besides the rules below:
 *
 *   {@}  the prefix            {t}  the table of this statement     {p}  its parent
 *   {v}  a value               {k}  a key                           {n}  a small number
 *   {0}, {1}, {2}  select the table
 *
 * {v} and {k} may become parameters. A table with a hidden rowid always has an index, because
 * VACUUM would change its rowids otherwise. FTS4 is left out: last_insert_rowid() would differ from
 * the model (reference/http-api.md, "last_insert_id and rows_affected"). */
#include "sim_sql_generator.h"
#include <rq/util/assert.h>
#include <stdio.h>

enum { TABLE_COUNT = 3, KEY_MAX = 12 };

static const struct sim_rule rules[] = {
    RULE("schema", "{0}{table};{1}{table};{2}{table};CREATE VIRTUAL TABLE {@}fts USING fts5(body);"
                   "CREATE TABLE {@}log(n INTEGER PRIMARY KEY AUTOINCREMENT,what TEXT,value)"),
    RULE("table", "CREATE TABLE {t}(id INTEGER PRIMARY KEY,{columns})",
         "CREATE TABLE {t}(id INTEGER PRIMARY KEY AUTOINCREMENT,{columns})",
         "CREATE TABLE {t}(id {type} PRIMARY KEY,{columns}) WITHOUT ROWID",
         "CREATE TABLE \"{t}\"(id INT UNIQUE NOT NULL, -- a; comment\n{columns})",
         "CREATE TABLE {t}(id INTEGER PRIMARY KEY,a ANY,b TEXT,c ANY{reference}) STRICT"),
    RULE("columns", "a {type}{constraint},b {type}{constraint},c {type}{reference}{generated}"),
    RULE("type", "", "INTEGER", "TEXT", "REAL", "BLOB", "NUMERIC", "VARCHAR(20)", "BOOLEAN", "DATE",
         "DATETIME", "Timestamp", "JSON", "CHAR(3)"),
    RULE("constraint", "", "", "", "", " NOT NULL DEFAULT {n}", " UNIQUE",
         " UNIQUE ON CONFLICT REPLACE", " CHECK(a IS NOT 1)", " DEFAULT 'none'", " COLLATE NOCASE"),
    RULE("reference", "", " REFERENCES {p}(id)", " REFERENCES {p}(id) ON DELETE CASCADE",
         " REFERENCES {p}(id) ON DELETE SET NULL ON UPDATE CASCADE",
         " REFERENCES {p}(id) DEFERRABLE INITIALLY DEFERRED"),
    RULE("generated", "", "", ",g AS (typeof(a)||length(b))", ",g INT AS (length(a)) STORED"),

    RULE("alter", "CREATE {unique}INDEX {t}_i{digit} ON {t}({indexed}){partial}",
         "CREATE {unique}INDEX IF NOT EXISTS {t}_i{digit} ON {t}({indexed})",
         "DROP INDEX {t}_i{digit}", "{trigger}", "{trigger}", "{trigger}",
         "DROP TRIGGER IF EXISTS {t}_insert",
         "CREATE VIEW {t}_view AS SELECT id,a FROM {t} WHERE b IS NOT NULL", "DROP VIEW {t}_view",
         "ALTER TABLE {t} ADD COLUMN x {type} DEFAULT {n}",
         "ALTER TABLE {t} RENAME COLUMN x TO \"y z\"", "ALTER TABLE {t} DROP COLUMN x",
         "REINDEX {t}", "ANALYZE {t}"),
    RULE("unique", "", "", "UNIQUE "),
    RULE("digit", "0", "1"),
    RULE("indexed", "a", "b DESC,a", "c", "lower(a)", "b LIKE 'a%',id"),
    RULE("partial", "", " WHERE c IS NOT NULL"),
    RULE("trigger",
         "CREATE TRIGGER {t}_insert AFTER INSERT ON {t} BEGIN "
         "INSERT INTO {@}log(what,value) VALUES('insert;',new.a); END",
         "CREATE TRIGGER {t}_delete AFTER DELETE ON {t} BEGIN "
         "INSERT INTO {@}log(what,value) VALUES('delete',CASE WHEN old.id THEN old.b END); END",
         "CREATE TRIGGER {t}_update BEFORE UPDATE ON {t} WHEN new.id={n} BEGIN "
         "SELECT RAISE({raise}); END",
         "CREATE TRIGGER {t}_instead INSTEAD OF INSERT ON {t}_view BEGIN "
         "INSERT INTO {t}(id,a,b) VALUES(new.id,new.a,0); END"),
    RULE("raise", "IGNORE", "ABORT,'aborted'", "FAIL,'failed'", "ROLLBACK,'given up'"),

    RULE("write", "{insert}", "{insert}", "{insert}", "{insert}{returning}", "{change}", "{change}",
         "{change}{returning}", "{rare}"),
    RULE("insert", "INSERT{or} INTO {t}(id,a,b,c) VALUES({k},{v},{v},{k})",
         "INSERT{or} INTO {t}(a,b) VALUES({v},{v})",
         "INSERT{or} INTO {t}(id,a,c) VALUES({k},{v},NULL),({k},{v},{k}),({id},{v},NULL)",
         "REPLACE INTO {t}(id,b) VALUES({k},{long})",
         "INSERT INTO {t}(id,a,b) VALUES({k},{v},{v}) ON CONFLICT(id) DO UPDATE SET a=excluded.b",
         "INSERT INTO {t}(id,a) VALUES({k},{v}) ON CONFLICT DO NOTHING",
         "INSERT{or} INTO {t}(id,a,b) SELECT id,b,a FROM {p} WHERE id<{k} ORDER BY id",
         "WITH w(i) AS (VALUES({k}),({k})) INSERT{or} INTO {t}(id,a) SELECT i,i/2.0 FROM w"),
    RULE("change", "UPDATE{or} {t} NOT INDEXED SET a={v} WHERE {where}",
         "UPDATE{or} {t} NOT INDEXED SET b=a,c={k} WHERE {where}",
         "UPDATE{or} {t} NOT INDEXED SET id={id} WHERE id={k}",
         "DELETE FROM {t} NOT INDEXED WHERE {where}"),
    RULE("rare", "INSERT INTO {@}fts(rowid,body) VALUES({k},'{word} {word} {word}')",
         "INSERT INTO {@}fts(body) VALUES('{word} {word}')", "DELETE FROM {@}fts WHERE rowid={k}",
         "INSERT INTO {t}_view VALUES({k},{v})", "DELETE FROM {@}log WHERE n>{k}",
         "INSERT INTO {t} DEFAULT VALUES", "INSERT INTO {@}nowhere VALUES({v})",
         "INSERT INTO {t}(id,a) VALUES({k},-9e999),({k},CAST(x'61ff0d' AS TEXT))",
         "/* a comment */ delete from {t} not indexed where id = {k} ; -- another"),
    RULE("id", "{k}", "{k}", "{k}", "'text'"),
    RULE("or", "", "", "", "", " OR IGNORE", " OR REPLACE", " OR FAIL", " OR ROLLBACK"),
    RULE("where", "id={k}", "id={k}", "id>{k}", "id BETWEEN {k} AND {k}", "a IS {v}"),
    RULE("returning", " RETURNING *", " RETURNING id,typeof(a) AS kind,b"),
    RULE("long", "printf('%.*c',{n}*400,'x')", "zeroblob({n}*300)", "{v}"),
    RULE("word", "red", "green", "blue", "Grün"),

    RULE("read", "SELECT * FROM {t} ORDER BY id", "SELECT * FROM {t} WHERE {where} ORDER BY id",
         "SELECT id,b FROM {t} WHERE a={v} OR c={k} ORDER BY id DESC LIMIT {n}",
         "SELECT count(*),max(id),min(+a),sum(length(typeof(b))) AS kinds FROM {t} NOT INDEXED",
         "SELECT x.id,x.a,y.a,y.b AS b FROM {t} x LEFT JOIN {p} y ON y.id=x.c ORDER BY x.id,y.id",
         "SELECT id,count(a) OVER (ORDER BY id) AS seen FROM {t} ORDER BY id",
         "SELECT {v} AS first,{v} AS \"<second>\",{k} AS first", "VALUES({v},{v}),({v},{k})",
         "SELECT * FROM {@}log ORDER BY n DESC LIMIT 5", "SELECT * FROM {t}_view ORDER BY id",
         "SELECT rowid,body FROM {@}fts WHERE body MATCH '{word}' ORDER BY rowid",
         "SELECT a,b,c,a,b,c,a,b,c,a,b,c,a,b,c,a,b,c,a,b,c,a,b,c,a,b,c,a,b,c,a,b,c,id FROM {t} "
         "WHERE id={k}",
         "{rare read}"),
    RULE("rare read", "SELECT name,sql FROM sqlite_schema WHERE tbl_name='{t}' ORDER BY name",
         "SELECT seq FROM sqlite_sequence WHERE name='{t}'", "PRAGMA table_xinfo({t})",
         "PRAGMA foreign_key_list({t})", "SELECT abs(-9223372036854775807-1)",
         "SELECT nothing_like_it FROM {t}", "SELECT FROM"),

    RULE("control", "BEGIN", "BEGIN IMMEDIATE", "COMMIT", "END", "ROLLBACK", "{savepoint}",
         "{savepoint}", "{savepoint}"),
    RULE("savepoint", "SAVEPOINT s{digit}", "SAVEPOINT s{digit}", "RELEASE s{digit}",
         "ROLLBACK TO s{digit}"),
    RULE("script", "{insert};{change}", "{change};{read}", "{insert};;{insert} -- the end",
         "{change};INSERT INTO {t}(id,a) VALUES({k},changes())", "DROP TABLE {t};{table};{insert}",
         "ALTER TABLE {t} RENAME TO {t}_new;"
         "ALTER TABLE {t}_new RENAME TO {t}",
         "CREATE TABLE temp.{@}copy AS SELECT id,b FROM {t} ORDER BY id;DELETE FROM {t} WHERE id>3;"
         "REPLACE INTO {t}(id,a) SELECT * FROM {@}copy",
         " /* no statement */ "),
    {NULL, NULL},
};

/* ---- values ---------------------------------------------------------------------------------- */

struct value {
    const char *literal, *param, *arg;
};
#define INTEGER(n) {#n, #n, "\"integer\",\"value\":\"" #n "\""}
#define REAL(x) {#x, #x, "\"float\",\"value\":" #x}
#define TEXT(literal, json) {literal, "\"" json "\"", "\"text\",\"value\":\"" json "\""}
#define WORD(text) TEXT("'" text "'", text)
#define BLOB(hex, param, base64) {"x'" hex "'", param, "\"blob\",\"base64\":\"" base64 "\""}

static const struct value values[] = {
    {"NULL", "null", "\"null\""},
    {"1", "true", "\"integer\",\"value\":\"1\""},
    {"0", "false", "\"integer\",\"value\":\"0\""},
    INTEGER(-7),
    INTEGER(1614834367),
    INTEGER(1614834367890),
    INTEGER(-1614834367890),
    INTEGER(9007199254740993),
    INTEGER(9223372036854775807),
    INTEGER(-9223372036854775808),
    REAL(20.0),
    REAL(-2.5),
    REAL(0.1),
    REAL(1e21),
    REAL(1.5e-7),
    REAL(1e-300),
    WORD(""),
    WORD("apple"),
    WORD("APPLE"),
    WORD("12"),
    TEXT("'x''4'", "x'4"),
    WORD("2021-03-04"),
    WORD("2021-03-04 05:06:07.890"),
    WORD("2021-03-04T05:06:07+02:00"),
    WORD("2021-02-30"),
    TEXT("'it''s <a>&\"b\";\\'", "it's <a>&\\\"b\\\";\\\\"),
    /* No char(): unlike a parameter, a function makes SQLite undo a statement that fails halfway. */
    TEXT("x'0a090d01e280a8'||''", "\\n\\t\\r\\u0001\\u2028"),
    TEXT("'ä€😀'", "ä\\u20ac\\ud83d\\ude00"),
    TEXT("x'610062'||''", "a\\u0000b"),
    BLOB("", "[]", ""),
    BLOB("00ff10", "[0,255,16]", "AP8Q"),
    BLOB("DEADBEEF", "\"x'deadBEEF'\"", "3q2+7w"),
    BLOB("6869", "\" X'6869' \"", "aGk="),
};

static void both_put(struct sim_statement *out, struct slice text)
{
    sim_text_put(&out->sql, text);
    sim_text_put(&out->literal, text);
}

static void value_put(struct sim_statement *out, const struct value *v)
{
    uint32_t n = ++out->param_count;

    if (out->binding == SIM_LITERALS) {
        both_put(out, slice_str(v->literal));
        return;
    }
    sim_text_put(&out->literal, slice_str(v->literal));
    sim_text_separate(&out->params);
    sim_text_separate(&out->args);
    if (out->binding == SIM_POSITIONAL) {
        sim_text_add(&out->sql, "?");
        sim_text_add(&out->params, "%s", v->param);
        sim_text_add(&out->args, "{\"type\":%s}", v->arg);
        return;
    }
    sim_text_add(&out->sql, "%cp%u", ":@$"[n % 3], n);
    sim_text_add(&out->params, "\"p%u\":%s", n, v->param);
    sim_text_add(&out->args, "{\"name\":\"%.*sp%u\",\"value\":{\"type\":%s}}", (int)(n % 2),
                 &":@$"[n % 3], n, v->arg);
}

static void key_put(const struct sim_sql_generator *g, struct sim_statement *out)
{
    bool known = g->known_id > 0 && g->known_id < 1000 && prng_chance_ppm(g->rng, 300000);
    long long key = known ? g->known_id : (long long)prng_range(g->rng, 1, KEY_MAX);
    char digits[24], arg[64];

    (void)snprintf(digits, sizeof(digits), "%lld", key);
    (void)snprintf(arg, sizeof(arg), "\"integer\",\"value\":\"%lld\"", key);
    value_put(out, &(struct value){digits, digits, arg});
}

/* ---- expansion ------------------------------------------------------------------------------- */

static const char *choice_draw(const struct sim_sql_generator *g, struct slice name)
{
    const struct sim_rule *r = g->rules ? g->rules : rules;
    size_t count = 0;

    for (; !slice_equal_str(name, r->name); r++)
        ASSERT(r[1].name);
    while (r->choices[count])
        count++;
    return r->choices[prng_below(g->rng, count)];
}

/* Expands a name of one character. */
static void symbol_put(const struct sim_sql_generator *g, char symbol, unsigned *table,
                       struct sim_statement *out)
{
    char text[32] = "";

    if (symbol == 'v')
        value_put(out, &values[prng_below(g->rng, sizeof(values) / sizeof(values[0]))]);
    else if (symbol == 'k')
        key_put(g, out);
    else if (symbol == 'n')
        (void)snprintf(text, sizeof(text), "%u", (unsigned)prng_range(g->rng, 1, KEY_MAX));
    else if (symbol == '@')
        (void)snprintf(text, sizeof(text), "%s", g->prefix);
    else if (symbol == 't' || symbol == 'p')
        (void)snprintf(text, sizeof(text), "%st%u", g->prefix,
                       (*table + (symbol == 'p' ? TABLE_COUNT - 1 : 0)) % TABLE_COUNT);
    else
        *table = (unsigned)(symbol - '0');
    both_put(out, slice_str(text));
}

void sim_sql_generate(const struct sim_sql_generator *g, const char *pattern,
                      enum sim_binding binding, struct sim_statement *out)
{
    enum { DEPTH_MAX = 20 };
    const char *rest[DEPTH_MAX] = {pattern}; /* of each rule that is being expanded */
    unsigned table = (unsigned)prng_below(g->rng, TABLE_COUNT);

    sim_statement_free(out);
    out->binding = binding;
    for (int depth = 0; depth >= 0;) {
        const char *at = rest[depth], *open = at + strcspn(at, "{");
        both_put(out, slice_of(at, (size_t)(open - at)));
        if (!*open) {
            depth--;
            continue;
        }
        const struct slice name = slice_of(open + 1, strcspn(open + 1, "}"));
        rest[depth] = open + name.len + 2;
        ASSERT(depth + 1 < DEPTH_MAX);
        if (name.len == 1)
            symbol_put(g, open[1], &table, out);
        else
            rest[++depth] = choice_draw(g, name);
    }
}

void sim_statement_free(struct sim_statement *s)
{
    sim_text_free(&s->sql);
    sim_text_free(&s->literal);
    sim_text_free(&s->params);
    sim_text_free(&s->args);
    s->param_count = 0;
}
