/* command_postgres.c — `.migrate postgres://…`: shows the plan, builds a SQLite file, and loads that into the empty
 * database (docs/reference/from-postgresql.md). */
#include "command.h"

#include "notice.h"
#include "pg_copy.h"
#include "query.h"
#include "reason.h"

#include <rq/util/endian.h>
#include <rq/util/text.h>
#include <rq/wire/settings.h>
#include <rq/wire/sqlite_file.h>

#include <errno.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <unistd.h>

struct migration {
    struct session *session;
    const char *file;
    struct pg_choices choices;
    bool is_dry_run, has_spelling;
    struct buf accepted, as_text;

    struct pg_plan plan;
    struct buf counts; /* a JSON array of queries, each with a row if a table has another count */
    uint64_t rows, tables;
};

static bool spelling_read(struct migration *m, const char *name)
{
    static const struct {
        const char *name;
        struct postgres_spelling spelling;
    } spellings[] = {{"plain", {}},
                     {"django", {.omits_hyphens = true}},
                     {"sqlalchemy", {.omits_hyphens = true, .keeps_zero_fraction = true}}};

    for (size_t i = 0; i < sizeof(spellings) / sizeof(spellings[0]); i++) {
        if (strcmp(name, spellings[i].name) == 0) {
            m->choices.spelling = spellings[i].spelling;
            m->has_spelling = true;
            return true;
        }
    }
    return false;
}

/* Returns false if they are not valid. */
static bool options_read(struct migration *m, const struct statement_words *w)
{
    for (size_t i = 1; i < w->count; i++) {
        const char *option = w->words[i], *value = w->words[i + 1];
        if (strcmp(option, "--dry-run") == 0) {
            m->is_dry_run = true;
            continue;
        }
        if (value && strcmp(option, "--schema") == 0)
            m->choices.schema = value;
        else if (value && strcmp(option, "--accept") == 0)
            (void)buf_printf(&m->accepted, "%s,", value);
        else if (value && strcmp(option, "--text") == 0)
            (void)buf_printf(&m->as_text, "%s,", value);
        else if (!value || strcmp(option, "--forms") != 0 || !spelling_read(m, value))
            return false;
        i++;
    }
    m->choices.accepted = buf_slice(&m->accepted);
    m->choices.as_text = buf_slice(&m->as_text);
    return !m->accepted.failed && !m->as_text.failed;
}

/* ---- the plan -------------------------------------------------------------------------------- */

/* Returns true if each loss of this kind is accepted. */
static bool kind_print(const struct migration *m, const char *kind)
{
    bool has_heading = false, is_accepted = true;

    for (const struct pg_loss *l = m->plan.losses; l; l = l->next) {
        if (strcmp(l->kind, kind) != 0)
            continue;
        if (!has_heading)
            (void)printf("  %s: %s\n", kind, pg_loss_effect(slice_str(kind)));
        has_heading = true;
        notice_print(stdout, "    %s%s%s\n", l->name, l->detail[0] ? ": " : "", l->detail);
        is_accepted = is_accepted && pg_loss_is_accepted(&m->choices, kind, l->name);
    }
    return is_accepted;
}

/* refused: receives the kinds that the user has not accepted. */
static void plan_print(const struct migration *m, struct buf *refused)
{
    struct session *s = m->session;

    notice_print(stdout, "Tables of the schema %s:\n", m->choices.schema);
    for (const struct pg_table *t = m->plan.tables; t; t = t->next) {
        if (m->is_dry_run) {
            (void)buf_printf(&s->text, "%s%s", t->create, t->indexes);
            session_say(s);
        } else {
            notice_print(stdout, "  %s\n", t->name);
        }
    }
    (void)puts(m->plan.losses ? "What cannot be carried over:" : "Nothing is left out.");
    for (size_t i = 0; pg_loss_kind_at(i); i++)
        if (!kind_print(m, pg_loss_kind_at(i)))
            (void)buf_printf(refused, "%s%s", buf_len(refused) ? "," : "", pg_loss_kind_at(i));
    (void)fflush(stdout);
}

static int plan_confirm(const struct migration *m, struct err_text *why)
{
    struct buf refused;

    buf_init(&refused, ERR_TEXT_MAX);
    plan_print(m, &refused);
    int rc = refused.failed;
    if (m->plan.depends_on_spelling && !m->has_spelling) {
        (void)puts("Times and UUIDs become texts, which must look like those that your application "
                   "writes to SQLite.");
        (void)fflush(stdout);
        if (!m->is_dry_run)
            rc = err_set(why, ERR_INVALID,
                         "add --forms django, --forms sqlalchemy, or else --forms plain%s%.*s",
                         buf_len(&refused) ? "; to accept these losses, add --accept " : "",
                         (int)buf_len(&refused), text_or((const char *)refused.data, ""));
    } else if (rc == 0 && buf_len(&refused) > 0 && !m->is_dry_run) {
        rc = err_set(why, ERR_INVALID, "to accept these losses, add --accept %.*s",
                     (int)buf_len(&refused), (const char *)refused.data);
    }
    buf_fini(&refused);
    return rc;
}

/* ---- the file -------------------------------------------------------------------------------- */

static int count_query_add(struct migration *m, const char *table, uint64_t rows)
{
    char *sql = sqlite3_mprintf("SELECT %Q, count(*) FROM \"%w\" HAVING count(*) <> %llu", table,
                                table, (unsigned long long)rows);

    if (!sql)
        return ERR_NOMEM;
    (void)buf_append_byte(&m->counts, buf_len(&m->counts) == 0 ? '[' : ',');
    print_json_string(&m->counts, slice_str(sql));
    sqlite3_free(sql);
    return m->counts.failed;
}

static int tables_copy(struct migration *m, sqlite3 *db, struct err_text *why)
{
    (void)puts("Copied, with equal counts and checksums:");
    for (const struct pg_table *t = m->plan.tables; t; t = t->next) {
        struct pg_copied copied;
        TRY(pg_copy_table(db, &m->plan, t, &copied, why));
        notice_print(stdout, "  %s: %llu row%s, checksum %llx\n", t->name,
                     (unsigned long long)copied.rows, copied.rows == 1 ? "" : "s",
                     (unsigned long long)copied.checksum);
        (void)fflush(stdout);
        TRY(count_query_add(m, t->name, copied.rows));
        m->rows += copied.rows;
        m->tables++;
    }
    TRY(buf_append_byte(&m->counts, ']'));
    return pg_copy_end(db, why);
}

/* A load applies the settings in the header, so they arrive in one step with the tables. */
static int foreign_keys_enforce(const char *file, struct err_text *why)
{
    const int fd = open(file, O_WRONLY | O_CLOEXEC);
    uint8_t packed[4];

    put_be32(packed, wire_settings_pack((struct wire_settings){.foreign_keys = WIRE_SWITCH_ON}));
    const bool is_written =
        fd >= 0 && pwrite(fd, packed, sizeof(packed), FILE_SETTINGS_AT) == (ssize_t)sizeof(packed);
    const int rc = is_written ? 0 : err_set(why, ERR_IO, "write %s: %s", file, reason_of(errno));
    if (fd >= 0)
        (void)close(fd);
    return rc;
}

/* SQLite sees the tables before the user sees the plan, because it may refuse a name. */
static int file_build(struct migration *m, struct pg_source *source, struct err_text *why)
{
    sqlite3 *db = NULL;

    TRY(pg_plan_make(&m->plan, source, &m->choices, why));
    int rc = pg_copy_begin(&db, m->file, &m->plan, why);
    if (rc == 0)
        rc = plan_confirm(m, why);
    if (rc == 0 && !m->is_dry_run)
        rc = tables_copy(m, db, why);
    (void)sqlite3_close(db);
    return rc || m->is_dry_run ? rc : foreign_keys_enforce(m->file, why);
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static void counts_compare(const struct migration *m)
{
    struct session *s = m->session;
    const struct client_reply *reply =
        session_fetch(s, &(struct client_request){.method = "POST",
                                                  .path = "db/query?level=linearizable&transaction",
                                                  .body = buf_slice(&m->counts)});
    uint64_t equal = 0;

    if (!reply)
        return;
    for (const struct json_value *r = json_first(json_member(reply->json, "results")); r;
         r = r->next)
        equal += json_member(r, "columns") && !json_member(r, "values");
    if (equal == m->tables)
        (void)printf("The cluster has all %llu rows. Later writes to PostgreSQL are not copied.\n",
                     (unsigned long long)m->rows);
    else
        session_refused(s, "the database was loaded, but its counts differ; has a client written? ",
                        ": ");
}

static void migrate(struct migration *m, const char *url)
{
    const uint64_t empty_index = m->is_dry_run ? 0 : query_empty_index(m->session);
    struct pg_source *source = NULL;
    struct err_text why = {""};
    char path[96];

    if (!m->is_dry_run && empty_index == 0)
        return;
    int rc = pg_source_open(&source, url, &why);
    if (rc == 0)
        rc = file_build(m, source, &why);
    pg_source_close(source);
    (void)snprintf(path, sizeof(path), "db/load?if_index=%llu", (unsigned long long)empty_index);
    if (rc == ERR_CANCELED)
        session_interrupted(m->session, false);
    else if (rc)
        session_error(m->session, "nothing was changed: %s", text_or(why.text, err_text_of(rc)));
    else if (!m->is_dry_run && command_file_send_database(m->session, m->file, "POST", path))
        counts_compare(m);
}

void command_postgres_migrate(struct session *s, const struct statement_words *w, const char *file)
{
    struct migration m = {.session = s, .file = file, .choices.schema = "public"};

    s->permission_hint = "the user needs the permissions query and load. Use -u or RQLITE_USER";
    buf_init(&m.accepted, PG_TEXT_BYTES_MAX);
    buf_init(&m.as_text, PG_TEXT_BYTES_MAX);
    buf_init(&m.counts, PG_TEXT_BYTES_MAX);
    if (options_read(&m, w))
        migrate(&m, w->words[0]);
    else
        session_error(s, "usage: .migrate postgres://… [--dry-run] [--schema NAME] "
                         "[--forms plain|django|sqlalchemy] "
                         "[--accept KIND[:NAME],…] [--text TABLE.COLUMN,…]");
    pg_plan_fini(&m.plan);
    buf_fini(&m.counts);
    buf_fini(&m.as_text);
    buf_fini(&m.accepted);
}
