/* history.c — stores the input history in memory and in a file. */
#include "history.h"

#include "target.h"

#include <rq/shell_text/print.h>
#include <rq/shell_text/statement.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <fcntl.h>
#include <histedit.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SIZE_DEFAULT = 100, SIZE_MAX_ENTRIES = 1000000 };
static const char file_name[] = "/.rqlite_history";

static long size_wanted(void)
{
    const char *text = getenv("RQLITE_HISTFILESIZE");
    char *end = NULL;
    long size = text ? strtol(text, &end, 10) : SIZE_DEFAULT;

    if (text && (end == text || *end != '\0'))
        return SIZE_DEFAULT;
    if (size < 0)
        return 0;
    return size > SIZE_MAX_ENTRIES ? SIZE_MAX_ENTRIES : size;
}

static void remember(struct past *p, const char *line)
{
    HistEvent event;
    if (line[0] != '\0')
        (void)history(p->entries, &event, H_ENTER, line);
}

static void load(struct past *p)
{
    FILE *f = fopen(p->path, "rb");
    char *line = NULL;
    size_t cap = 0;

    if (!f)
        return;
    for (ssize_t len = getline(&line, &cap, f); len >= 0; len = getline(&line, &cap, f)) {
        if (len > 0 && line[len - 1] == '\n')
            line[len - 1] = '\0';
        remember(p, line);
    }
    free(line);
    (void)fclose(f);
}

void past_init(struct past *p, bool keep)
{
    const char *home = getenv("HOME");
    HistEvent event;

    *p = (struct past){.entries = history_init(), .size = size_wanted()};
    if (!p->entries)
        return;
    (void)history(p->entries, &event, H_SETSIZE, p->size > 0 ? (int)p->size : SIZE_DEFAULT);
    (void)history(p->entries, &event, H_SETUNIQUE, 1);
    if (!keep || !home || home[0] == '\0')
        return;
    p->path = mem_alloc(strlen(home) + sizeof(file_name));
    if (!p->path)
        return;
    (void)strcpy(p->path, home);
    (void)strcat(p->path, file_name);
    if (p->size > 0)
        load(p);
}

const char *past_at(const struct past *p, int n)
{
    HistEvent event;

    if (!p->entries || history(p->entries, &event, H_FIRST) < 0)
        return NULL;
    for (; n > 0; n--)
        if (history(p->entries, &event, H_NEXT) < 0)
            return NULL;
    return event.str;
}

void past_list(const struct past *p, const char *part, struct buf *out)
{
    HistEvent event;
    int found = p->entries ? history(p->entries, &event, H_LAST) : -1;

    for (size_t n = 1; found >= 0; n++, found = history(p->entries, &event, H_PREV)) {
        if (!strstr(event.str, part))
            continue;
        (void)buf_printf(out, "%5zu  ", n);
        print_escaped(out, slice_str(event.str));
        (void)buf_append_byte(out, '\n');
    }
}

void past_add(struct past *p, struct slice line)
{
    const char *last = past_at(p, 0);
    bool spaced = line.len > 0 && (line.data[0] == ' ' || line.data[0] == '\t');

    while (line.len > 0 && memchr(" \t\r\n", line.data[line.len - 1], 4))
        line.len--;
    if (!p->entries || line.len == 0)
        return;
    /* Pasted lines are joined, so a comment would hide all lines after it. */
    const bool cannot_be_joined = memchr(line.data, '\n', line.len) && text_contains(line, "--");
    const bool repeats_last = last && slice_equal_str(line, last);
    if (spaced || statement_has_credentials(line) || cannot_be_joined || repeats_last)
        return;
    char *text = mem_alloc(line.len + 2);
    if (!text)
        return;
    for (size_t i = 0; i < line.len; i++) /* an entry is one line */
        text[i] = (char)(line.data[i] == '\n' ? ' ' : line.data[i]);
    (void)strcpy(text + line.len, "");
    remember(p, text);
    int fd = p->path && p->size > 0 ? open(p->path, O_WRONLY | O_CREAT | O_APPEND, 0600) : -1;
    if (fd >= 0) {
        (void)strcpy(text + line.len, "\n");
        /* One write, so that lines of several running shells do not mix. After a failure the entry
         * is missing in the file. */
        ssize_t written = write(fd, text, line.len + 1);
        (void)written;
        (void)close(fd);
    }
    mem_free(text);
}

void past_fini(struct past *p)
{
    struct target t;
    struct err_text why;

    if (p->path && p->size == 0) {
        (void)unlink(p->path);
    } else if (p->path && access(p->path, F_OK) == 0 && target_open(&t, p->path, &why) == 0) {
        HistEvent event;
        (void)history(p->entries, &event, H_CLEAR);
        load(p);
        for (int found = history(p->entries, &event, H_LAST); found >= 0;
             found = history(p->entries, &event, H_PREV))
            (void)fprintf(t.file, "%s\n", event.str);
        if (target_commit(&t, &why) != 0)
            (void)fprintf(stderr, "%s\n", why.text);
    }
    if (p->entries)
        history_end(p->entries);
    mem_free(p->path);
}
