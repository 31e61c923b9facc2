/* complete.c — finds the candidates for completion. */
#include "complete.h"

#include "run.h"

#include <glob.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>
#include <strings.h>

#include <rq/sql.h>
#include <sqlite3.h>

enum { NAMES_MAX = 1 << 24 };

void complete_init(struct complete *c, struct session *s)
{
    *c = (struct complete){.session = s};
    buf_init(&c->names, NAMES_MAX);
}

void complete_fini(struct complete *c)
{
    buf_fini(&c->names);
}

void complete_forget(struct complete *c)
{
    c->known = false;
}

/* ---- candidates ------------------------------------------------------------------------------ */

static bool begins_with(const char *text, struct slice begin)
{
    return begin.len == 0 || strncasecmp(text, (const char *)begin.data, begin.len) == 0;
}

/* Add a candidate once, unless the terminal would obey a character of it. */
static void add(struct buf *out, const char *text, size_t len)
{
    const struct slice all = buf_slice(out);

    if (!print_is_harmless(slice_of(text, len)))
        return;
    for (size_t at = 0; at < all.len; at += strlen((const char *)all.data + at) + 1)
        if (slice_equal_str(slice_of(text, len), (const char *)all.data + at))
            return;
    (void)buf_append(out, text, len);
    (void)buf_append_byte(out, '\0');
}

static void add_if_matching(struct buf *out, const char *text, struct slice begin)
{
    if (begins_with(text, begin))
        add(out, text, strlen(text));
}

/* ---- dot-commands ---------------------------------------------------------------------------- */

static void add_files(struct buf *out, struct slice begin)
{
    struct buf pattern;
    glob_t found = {0};

    buf_init(&pattern, 1 << 16);
    for (size_t i = 0; i < begin.len; i++)
        (void)buf_printf(&pattern, "%s%c", strchr("*?[\\", begin.data[i]) ? "\\" : "",
                         begin.data[i]);
    (void)buf_append_byte(&pattern, '*');
    if (glob(text_terminate(&pattern), GLOB_MARK, NULL, &found) == 0)
        for (size_t i = 0; i < found.gl_pathc; i++)
            add(out, found.gl_pathv[i], strlen(found.gl_pathv[i]));
    globfree(&found);
    buf_fini(&pattern);
}

static void add_databases(struct client *c, struct buf *out, struct slice begin)
{
    char path[160];
    const struct client_request r = {.method = "GET", .path = path, .never_waits = true};
    struct err_text ignored;

    if (begin.len > 0 && !wire_database_name_is_valid(begin))
        return;
    (void)snprintf(path, sizeof(path), "databases?limit=1000&match=%.*s*", (int)begin.len,
                   (const char *)begin.data);
    const struct json_value *page = client_send(c, &r, &ignored) ? NULL : client_reply(c)->json;
    if (json_member(page, "next")) /* a part of the names may have a longer common prefix */
        return;
    for (const struct json_value *d = json_first(json_member(page, "databases")); d; d = d->next) {
        const struct slice name = json_member_text(d, "name");
        if (wire_database_name_is_valid(name))
            add(out, (const char *)name.data, name.len);
    }
}

/* Adds the words of a synopsis such as ".timer [on|off]". Words in capitals are placeholders and
 * are skipped. */
static void add_arguments(struct buf *out, const char *synopsis, struct slice begin)
{
    const char *at = synopsis + strcspn(synopsis, " ");

    for (int mode = 0; (strstr(at, "csv") || strstr(at, "MODE")) && mode < PRINT_MODES; mode++)
        add_if_matching(out, print_mode_name((enum print_mode)mode), begin);
    if (strstr(at, "FILE") || strstr(at, "DIRECTORY"))
        add_files(out, begin);
    while (*at != '\0') {
        at += strspn(at, " []|");
        size_t len = strcspn(at, " []|");
        if (len > 0 && at[0] >= 'a' && begins_with(at, begin) && len >= begin.len)
            add(out, at, len);
        at += len;
    }
}

static void complete_command(struct client *c, struct slice text, struct slice begin,
                             struct buf *out)
{
    const bool is_first_word = begin.len == text.len;

    for (size_t i = 0; run_command_synopsis(i); i++) {
        const char *synopsis = run_command_synopsis(i);
        size_t len = strcspn(synopsis, " ");
        if (is_first_word) {
            if (begins_with(synopsis, begin) && len >= begin.len)
                add(out, synopsis, len);
        } else if (text.len > len && text.data[len] == ' ' &&
                   memcmp(text.data, synopsis, len) == 0) {
            add_arguments(out, synopsis, begin);
            if (strstr(synopsis, "DATABASE"))
                add_databases(c, out, begin);
        }
    }
}

/* ---- SQL ------------------------------------------------------------------------------------- */

/* Fetches the names with one request, when they are needed first or after a change of the
 * schema. */
static void fetch_names(struct complete *c)
{
    static const char path[] =
        "db/query?level=none&q=SELECT%20m.name,%20p.name%20FROM%20sqlite_master%20m%20"
        "JOIN%20pragma_table_info(m.name)%20p%20WHERE%20m.type%20IN%20('table','view')";
    const struct client_request r = {.method = "GET", .path = path, .never_waits = true};
    const struct client_reply *reply = client_reply(c->session->client);
    struct err_text ignored;

    c->known = true; /* also after a failure, so that the next key press does not wait again */
    buf_reset(&c->names, 1 << 16);
    if (client_send(c->session->client, &r, &ignored) == 0 && reply->status == 200) {
        const struct json_value *root = reply->json;
        const struct json_value *results = json_member(root, "results");
        const struct json_value *rows = json_member(json_first(results), "values");
        for (const struct json_value *row = json_first(rows); row; row = row->next)
            for (const struct json_value *name = row->child; name; name = name->next) {
                (void)buf_append_slice(&c->names, name->text);
                (void)buf_append_byte(&c->names, '\0');
            }
    }
}

/* Returns true if the statement mentions the table. Only then are its columns candidates. */
static bool mentions(struct slice text, const char *table)
{
    size_t len = strlen(table);
    for (size_t i = 0; len > 0 && i + len <= text.len; i++)
        if (begins_with((const char *)text.data + i, slice_of(table, len)))
            return true;
    return false;
}

/* Returns false for a name from the server that could become a dot-command in the line. */
static bool is_insertable(const char *name)
{
    for (const char *at = name; *at != '\0'; at++)
        if ((unsigned char)*at < ' ' || *at == ';')
            return false;
    return name[0] != '\0' && name[0] != '.' && name[0] != ' ';
}

static void add_names(const struct complete *c, struct slice text, struct slice begin,
                      struct buf *out)
{
    const struct slice names = buf_slice(&c->names);
    const uint8_t *dot = begin.len ? memchr(begin.data, '.', begin.len) : NULL;
    char joined[512];

    for (size_t at = 0; at < names.len;) {
        const char *table = (const char *)names.data + at, *column = table + strlen(table) + 1;
        at += strlen(table) + strlen(column) + 2;
        if (!is_insertable(table) || !is_insertable(column))
            continue;
        if (dot) { /* table.column */
            (void)snprintf(joined, sizeof(joined), "%s.%s", table, column);
            add_if_matching(out, joined, begin);
            continue;
        }
        add_if_matching(out, table, begin);
        if (mentions(text, table))
            add_if_matching(out, column, begin);
    }
}

static void add_keywords(struct slice begin, struct buf *out)
{
    char word[64];
    for (int i = 0; begin.len > 0 && i < sqlite3_keyword_count(); i++) {
        const char *keyword;
        int len;
        if (sqlite3_keyword_name(i, &keyword, &len) != SQLITE_OK || len >= (int)sizeof(word))
            continue;
        /* In lower or upper case, like the first letter that the user typed. */
        for (int k = 0; k < len; k++)
            word[k] = (char)(begin.data[0] >= 'a' ? keyword[k] | 0x20 : keyword[k]);
        word[len] = '\0';
        add_if_matching(out, word, begin);
    }
}

size_t complete_word(struct complete *c, struct slice text, struct buf *out)
{
    size_t begin = text.len;
    bool command = text.len > 0 && text.data[0] == '.';
    const struct slice separators = slice_str(command ? " " : " \t\n(),;=<>+-*/|&'\"");

    while (begin > 0 && !memchr(separators.data, text.data[begin - 1], separators.len))
        begin--;
    const struct slice word = slice_of(text.data + begin, text.len - begin);
    if (command) {
        complete_command(c->session->client, text, word, out);
        return word.len;
    }
    if (!c->known)
        fetch_names(c);
    add_names(c, text, word, out);
    const struct slice previous = sql_last_token(slice_of(text.data, begin)).text;
    if (buf_len(out) == 0 || !text_is_one_of(previous, "FROM JOIN INTO UPDATE"))
        add_keywords(word, out);
    return word.len;
}
