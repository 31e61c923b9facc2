/* command_commits.c — `.commits`: lists committed commands from GET /db/history, newest first
 * (reference/shell.md, "Commands"). */
#include "command.h"

#include "notice.h"

#include <rq/http.h>
#include <rq/json/value.h>
#include <rq/util/text.h>

#include <stdlib.h>
#include <string.h>

enum { BYTES_MAX = 1 << 25, ROWS_DEFAULT = 20, PAGE_ROWS = 1000 };

struct search {
    struct buf filter;    /* parameters of each request */
    uint64_t left;        /* commands that are still to be printed */
    uint64_t before;      /* the next request asks for lower indexes; 0: there are none */
    uint64_t first_index; /* where the history begins; 0 until the search has reached it */
    bool has_found;
};

static void filter_add(struct search *s, const char *name, const char *value)
{
    (void)buf_printf(&s->filter, "&%s=", name);
    http_percent_encode(&s->filter, slice_str(value), false);
}

/* name: without "--". Returns false for an unknown name or an invalid value. */
static bool option_store(struct search *s, const char *name, const char *value)
{
    if (strcmp(name, "limit") == 0)
        return text_number(slice_str(value), INT64_MAX, &s->left) && s->left > 0;
    if (strcmp(name, "before") == 0)
        return text_number(slice_str(value), INT64_MAX, &s->before) && s->before > 0;
    if (strcmp(name, "user") != 0 && strcmp(name, "until") != 0)
        return false;
    filter_add(s, name, value);
    return true;
}

/* Accepts options, each with a value, and at most one text to search for. */
static bool arguments_parse(const struct statement_words *w, struct search *s)
{
    bool has_text = false;

    for (size_t i = 0; i < w->count; i++) {
        const char *word = w->words[i];
        if (strncmp(word, "--", 2) == 0) {
            i++;
            if (i == w->count || !option_store(s, word + 2, w->words[i]))
                return false;
        } else if (has_text) {
            return false;
        } else {
            has_text = true;
            filter_add(s, "match", word);
        }
    }
    return true;
}

/* Keeps a command on one line. */
static void text_put(struct buf *out, struct slice text)
{
    while (text.len > 0) {
        size_t len = 0;
        while (len < text.len && !slice_byte_is_space(text.data[len]))
            len++;
        print_escaped(out, slice_of(text.data, len));
        if (len < text.len) {
            (void)buf_append_byte(out, ' ');
            len++;
        }
        text = slice_of(text.data + len, text.len - len);
    }
}

static void page_print(struct session *session, const struct json_value *page, struct search *s)
{
    const struct json_value *commands = json_member(page, "commands");

    for (const struct json_value *c = json_first(commands); c; c = c->next) {
        const struct slice user = json_member_text(c, "user");
        text_put(&session->text, json_member_text(c, "time"));
        (void)buf_printf(&session->text, "  %8llu  ",
                         (unsigned long long)json_member_u64(c, "index"));
        text_put(&session->text, user.len > 0 ? user : slice_str("-"));
        (void)buf_append_str(&session->text, "  ");
        text_put(&session->text, json_member_text(c, "sql"));
        (void)buf_append_byte(&session->text, '\n');
        s->has_found = true;
        if (s->left > 0)
            s->left--;
    }
    session_write(session);
    s->before = json_member_u64(page, "next");
    s->first_index = json_member_u64(page, "first_index");
    const struct slice unreadable = json_member_text(page, "unreadable");
    if (unreadable.len > 0)
        notice_print(stderr, "older commands cannot be read: %.*s\n", (int)unreadable.len,
                     (const char *)unreadable.data);
}

static bool page_fetch(struct session *session, struct search *s)
{
    struct buf path;

    buf_init(&path, BYTES_MAX);
    (void)buf_printf(&path, "db/history?limit=%llu&before=%llu",
                     (unsigned long long)(s->left < PAGE_ROWS ? s->left : PAGE_ROWS),
                     (unsigned long long)s->before);
    (void)buf_append_slice(&path, buf_slice(&s->filter));
    const char *text = text_terminate(&path);
    const struct json_value *page = path.failed ? NULL : session_get(session, text);
    if (page)
        page_print(session, page, s);
    buf_fini(&path);
    return page != NULL;
}

void command_commits(struct session *session, const struct statement_words *w)
{
    struct search s = {.left = ROWS_DEFAULT, .before = INT64_MAX};

    buf_init(&s.filter, BYTES_MAX);
    bool ok = arguments_parse(w, &s);
    if (!ok)
        session_error(
            session,
            "usage: .commits [TEXT] [--user NAME] [--until TIME] [--before INDEX] [--limit N]");
    while (ok && s.left > 0 && s.before > 0) {
        ok = page_fetch(session, &s);
        if (ok && s.left > 0 && s.before > 0 && session->interactive)
            (void)fprintf(stderr, "searching before index %llu; Ctrl-C stops\n",
                          (unsigned long long)s.before);
    }
    if (ok && !s.has_found && !session->batch)
        (void)printf("No command was found.\n");
    if (ok && s.first_index > 1 && !session->batch)
        (void)printf("The history of this node begins at index %llu.\n",
                     (unsigned long long)s.first_index);
    buf_fini(&s.filter);
}
