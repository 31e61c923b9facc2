/* command_saved.c — saved queries. Each is one file in ~/.rqlite_queries, so shells that run at the
 * same time do not overwrite the other queries. */
#include "command.h"

#include "reason.h"
#include "submit.h"
#include "target.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { NAME_BYTES_MAX = 64 };

static bool is_name(const char *name)
{
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-");
    return len > 0 && len <= NAME_BYTES_MAX && name[len] == '\0';
}

/* The three path functions return false after printing a message. */
static bool path_in_folder(struct session *s, const char *name, char path[PATH_MAX])
{
    const char *home = getenv("HOME");

    if (home && home[0] && snprintf(path, PATH_MAX, "%s/.rqlite_queries/%s", home, name) < PATH_MAX)
        return true;
    session_error(s, "saved queries need a directory in the variable HOME");
    return false;
}

static bool path_of(struct session *s, const char *name, char path[PATH_MAX])
{
    if (name && is_name(name))
        return path_in_folder(s, name, path);
    session_error(s, "please specify a name of 1 to %d letters, digits, - and _", NAME_BYTES_MAX);
    return false;
}

static bool path_of_existing(struct session *s, const char *name, char path[PATH_MAX])
{
    if (!path_of(s, name, path))
        return false;
    if (access(path, F_OK) == 0 || errno != ENOENT)
        return true;
    session_error(s, "there is no saved query '%s': .run lists them", name);
    return false;
}

static void save(struct session *s, const struct statement_words *w)
{
    char folder[PATH_MAX], path[PATH_MAX];
    struct slice sql = w->raw;
    struct err_text why;
    struct target t;

    if (!path_of(s, w->words[0], path) || !path_in_folder(s, "", folder))
        return;
    (void)statement_take_word(&sql);
    sql = sql.len > 0 ? sql : buf_slice(&s->last);
    if (sql.len == 0 || sql.len > SUBMIT_FILE_BYTES_MAX) {
        session_error(s, "please specify SQL of at most %d bytes, or run it first",
                      SUBMIT_FILE_BYTES_MAX);
        return;
    }
    (void)mkdir(folder, 0700); /* target_open reports a failure */
    if (target_open(&t, path, &why) != 0) {
        session_error(s, "%s", why.text);
    } else if (fwrite(sql.data, sql.len, 1, t.file) != 1) {
        target_abort(&t);
        session_error(s, "write %s: not everything could be written", path);
    } else if (target_commit(&t, &why) != 0) {
        session_error(s, "%s", why.text);
    }
}

void command_save(struct session *s, const struct statement_words *w)
{
    char path[PATH_MAX];

    if (w->count == 0 || strcmp(w->words[0], "-d") != 0)
        save(s, w);
    else if (w->count > 2)
        session_error(s, "usage: .save -d NAME");
    else if (path_of_existing(s, w->words[1], path) && unlink(path) != 0)
        session_error(s, "remove %s: %s", path, reason_of(errno));
}

static void list_one(struct session *s, const char *name, struct buf *out)
{
    char path[PATH_MAX];
    struct buf sql;

    buf_init(&sql, SUBMIT_FILE_BYTES_MAX);
    if (is_name(name) && path_of(s, name, path) && submit_load(s, path, &sql)) {
        (void)buf_printf(out, "%s: ", name);
        print_escaped(out, slice_trim(buf_slice(&sql)));
        (void)buf_append_byte(out, '\n');
    }
    buf_fini(&sql);
}

static void list(struct session *s)
{
    char folder[PATH_MAX];
    struct dirent **entries = NULL;

    if (!path_in_folder(s, "", folder))
        return;
    int count = scandir(folder, &entries, NULL, alphasort);
    if (count < 0 && errno != ENOENT)
        session_error(s, "open %s: %s", folder, reason_of(errno));
    for (int i = 0; i < count; i++) {
        list_one(s, entries[i]->d_name, &s->text);
        free(entries[i]); /* allocated by scandir */
    }
    free(entries);
    session_write(s);
}

/* Adds the words after the name as the parameters 1, 2, …. Returns false after printing a message.
 */
static bool values_bind(struct session *s, struct slice words)
{
    char name[24];

    (void)statement_take_word(&words);
    for (size_t n = 1; words.len > 0; n++) {
        (void)snprintf(name, sizeof(name), "%zu", n);
        if (params_set(&s->params, slice_str(name), statement_take_word(&words)) != 0) {
            session_error(s, "invalid value %zu. Use a number, 'text', x'00ff' or null", n);
            return false;
        }
    }
    return true;
}

void command_run(struct session *s, const struct statement_words *w)
{
    const struct params kept = s->params;
    char path[PATH_MAX];
    struct buf sql;

    if (w->count == 0) {
        list(s);
        return;
    }
    if (!path_of_existing(s, w->words[0], path))
        return;
    buf_init(&sql, SUBMIT_FILE_BYTES_MAX);
    /* The values apply to this query only, so they are added to a copy of those of .param. */
    params_init(&s->params);
    if (buf_append_slice(&s->params.pairs, buf_slice(&kept.pairs)) != 0)
        session_error(s, "out of memory");
    else if (submit_load(s, path, &sql) && values_bind(s, w->raw))
        submit_sql(s, slice_trim(buf_slice(&sql)));
    params_fini(&s->params);
    s->params = kept;
    buf_fini(&sql);
}
