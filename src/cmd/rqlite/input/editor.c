/* editor.c — line editing with libedit. */
#include "editor.h"

#include "interrupt.h"
#include "keys.h"
#include "terminal.h"

#include <rq/shell_text/highlight.h>
#include <rq/shell_text/width.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <errno.h>
#include <histedit.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <wchar.h>

enum { LISTED_MAX = 200 };

struct editor {
    EditLine *el;
    struct past *past;
    const char *prompt;
    bool color;
    struct complete *names;
    struct keys keys;
    struct buf colored;
    /* A search in the history for the typed text, while the line shows its last result. */
    int shown;        /* entry; -1: none */
    struct buf typed; /* terminated by NUL */
};

static struct editor *editor_of(EditLine *el)
{
    struct editor *e = NULL;
    (void)el_get(el, EL_CLIENTDATA, &e);
    return e;
}

static char *prompt_of(EditLine *el)
{
    static char none[] = "";
    const struct editor *e = editor_of(el);
    return e && e->prompt ? (char *)(uintptr_t)e->prompt : none; /* libedit does not change it */
}

static struct slice line_of(EditLine *el)
{
    const LineInfo *line = el_line(el);
    return slice_of(line->buffer, (size_t)(line->lastchar - line->buffer));
}

/* ---- colours --------------------------------------------------------------------------------- */

static bool is_plain(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < 0x20 || text.data[i] == 0x7f)
            return false;
    return true;
}

/* libedit has drawn the line without colours and has placed the cursor. This function draws the
 * same characters again in colours and restores the cursor. Only if the text fits into one row of
 * the terminal. */
static void paint(struct editor *e)
{
    const LineInfo *info = el_line(e->el);
    const struct slice line = line_of(e->el);
    size_t begin = width_of(slice_str(e->prompt)), end = begin + width_of(line);
    size_t cursor = begin + width_of(slice_of(info->buffer, (size_t)(info->cursor - info->buffer)));

    /* Pasted text is drawn once, at its end. */
    if (!e->color || line.len == 0 || end + 1 >= terminal_columns() || !is_plain(line) ||
        input_is_waiting())
        return;
    buf_reset(&e->colored, 1 << 16);
    (void)buf_printf(&e->colored, "\r\x1b[%zuC", begin);
    highlight_line(&e->colored, line);
    (void)buf_printf(&e->colored, "\r\x1b[%zuC", cursor);
    (void)fputs(text_terminate(&e->colored), stdout);
    (void)fflush(stdout);
}

static void move_to_end(struct editor *e)
{
    size_t end = width_of(slice_str(e->prompt)) + width_of(line_of(e->el));
    if (end < terminal_columns())
        (void)printf("\r\x1b[%zuC", end);
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* libedit calls this function for each character. Returns 1; 0 at the end of input; -1 with
 * errno. */
static int next_character(EditLine *el, wchar_t *character)
{
    char bytes[MB_LEN_MAX];
    size_t len = 0;

    paint(editor_of(el));
    while (len < sizeof(bytes)) {
        int got = keys_next(&editor_of(el)->keys, (uint8_t *)bytes + len);
        mbstate_t state;
        if (got < 0 && errno == EINTR && !interrupt_pending()) {
            el_resize(el); /* the window has changed */
            continue;
        }
        if (got <= 0) {
            move_to_end(editor_of(el)); /* the terminal has printed "^C" there */
            return got;
        }
        len++;
        memset(&state, 0, sizeof(state));
        size_t used = mbrtowc(character, bytes, len, &state);
        if (used != (size_t)-1 && used != (size_t)-2)
            return 1;
        if (used == (size_t)-1)
            len = 0; /* invalid UTF-8 is ignored */
    }
    errno = EILSEQ;
    return -1;
}

static void line_replace(EditLine *el, const char *text)
{
    const LineInfoW *line = el_wline(el);
    int len = (int)(line->lastchar - line->buffer);
    (void)el_cursor(el, len);
    el_deletestr(el, len);
    (void)el_insertstr(el, text);
}

/* Shows the next entry, starting at `from` and continuing by `step`, that begins with the typed
 * text; -1 is that text itself. */
static unsigned char search(struct editor *e, int from, int step)
{
    const char *typed = (const char *)buf_slice(&e->typed).data, *entry = typed;
    int i = from;

    for (; i >= 0; i += step) {
        entry = past_at(e->past, i);
        if (!entry)
            return CC_ERROR;
        if (strncmp(entry, typed, strlen(typed)) == 0 && !slice_equal_str(line_of(e->el), entry))
            break;
    }
    e->shown = i < 0 ? -1 : i;
    line_replace(e->el, i < 0 ? typed : entry);
    return CC_REFRESH;
}

static unsigned char search_older(EditLine *el, int key)
{
    struct editor *e = editor_of(el);
    const char *last = e->shown >= 0 ? past_at(e->past, e->shown) : NULL;
    (void)key;

    if (!last || !slice_equal_str(line_of(el), last)) { /* a new or edited line: a new search */
        e->shown = -1;
        buf_reset(&e->typed, 1 << 16);
        (void)buf_append_slice(&e->typed, line_of(el));
        if (buf_append_byte(&e->typed, '\0') != 0)
            return CC_ERROR;
    }
    return search(e, e->shown + 1, 1);
}

static unsigned char search_newer(EditLine *el, int key)
{
    struct editor *e = editor_of(el);
    (void)key;
    return e->shown < 0 ? CC_ERROR : search(e, e->shown - 1, -1);
}

/* Ctrl-D ends the input on an empty line; otherwise it deletes a character. */
static unsigned char end_or_delete(EditLine *el, int key)
{
    const LineInfo *line = el_line(el);
    (void)key;

    if (line->lastchar == line->buffer)
        return CC_EOF;
    if (line->cursor == line->lastchar)
        return CC_ERROR;
    (void)el_cursor(el, 1);
    el_deletestr(el, 1);
    return CC_REFRESH;
}

/* ---- completion ------------------------------------------------------------------------------ */

/* Returns the length of the common prefix of all candidates, ignoring case. *count: number of
 * candidates. */
static size_t common_prefix(struct slice candidates, size_t *count)
{
    const char *first = (const char *)candidates.data;
    size_t common = strlen(first);

    *count = 0;
    for (size_t at = 0; at < candidates.len; at += strlen(first + at) + 1, (*count)++) {
        size_t same = 0;
        while (same < common && (first[same] | 0x20) == (first[at + same] | 0x20))
            same++;
        common = same;
    }
    return common;
}

static void list_candidates(struct slice candidates, size_t count)
{
    const char *text = (const char *)candidates.data;
    size_t widest = 0, shown = 0;

    for (size_t at = 0; at < candidates.len; at += strlen(text + at) + 1)
        widest = strlen(text + at) > widest ? strlen(text + at) : widest;
    size_t per_row = terminal_columns() / (widest + 2);
    if (per_row == 0)
        per_row = 1;
    for (size_t at = 0; at < candidates.len && shown < LISTED_MAX;
         at += strlen(text + at) + 1, shown++)
        (void)printf("%s%-*s", shown % per_row ? "" : "\n", (int)widest + 2, text + at);
    if (count > shown)
        (void)printf("\n… and %zu more", count - shown);
    (void)printf("\n");
}

static int count_characters(struct slice text)
{
    int count = 0;
    for (; text.len > 0; count++)
        (void)width_next_char(&text);
    return count;
}

static unsigned char complete(EditLine *el, int key)
{
    struct editor *e = editor_of(el);
    const LineInfo *line = el_line(el);
    const struct slice text = slice_of(line->buffer, (size_t)(line->cursor - line->buffer));
    unsigned char outcome = CC_ERROR;
    struct buf candidates;
    size_t count = 0;
    (void)key;

    buf_init(&candidates, 1 << 24);
    size_t typed = complete_word(e->names, text, &candidates);
    const struct slice all = buf_slice(&candidates);
    size_t common = all.len > 0 && !candidates.failed ? common_prefix(all, &count) : 0;
    if (count == 1 || common > typed) {
        const bool whole = count == 1 && all.data[common - 1] != '/'; /* a directory continues */
        buf_truncate(&candidates, common);
        (void)buf_append_str(&candidates, whole ? " " : "");
        el_deletestr(el, count_characters(slice_of(text.data + text.len - typed, typed)));
        (void)el_insertstr(el, text_terminate(&candidates));
        outcome = CC_REFRESH;
    } else if (count > 1) {
        list_candidates(all, count);
        outcome = CC_REDISPLAY;
    }
    buf_fini(&candidates);
    return outcome;
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void bind_keys(EditLine *el)
{
    static const char *const keys[][2] = {
        {"^V", "ed-quoted-insert"},
        {"^D", "rq-end"},
        {"^I", "rq-complete"},
        {"^P", "rq-older"},
        {"^N", "rq-newer"},
        {"\\e[A", "rq-older"},
        {"\\e[B", "rq-newer"},
        {"\\eOA", "rq-older"},
        {"\\eOB", "rq-newer"},
        {"^R", "em-inc-search-prev"},
        {"^S", "em-inc-search-next"},
        {"^U", "vi-kill-line-prev"},
        {"^W", "ed-delete-prev-word"},
        {"\\e^?", "ed-delete-prev-word"},
        {"\\e[1;5D", "ed-prev-word"},
        {"\\e[1;5C", "em-next-word"},
        {"\\e[3~", "ed-delete-next-char"},
        {"\\e[H", "ed-move-to-beg"},
        {"\\e[F", "ed-move-to-end"},
        {"^L", "ed-clear-screen"},
    };
    /* The wide variant, because the other one copies its texts and never frees them. */
    (void)el_wset(el, EL_ADDFN, L"rq-complete", L"Complete the word", complete);
    (void)el_wset(el, EL_ADDFN, L"rq-older", L"Older entry that begins like the line",
                  search_older);
    (void)el_wset(el, EL_ADDFN, L"rq-newer", L"Newer entry that begins like the line",
                  search_newer);
    (void)el_wset(el, EL_ADDFN, L"rq-end", L"End of input, or delete", end_or_delete);
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        (void)el_set(el, EL_BIND, keys[i][0], keys[i][1], NULL);
}

struct editor *editor_create(struct past *past, bool color, struct complete *names)
{
    struct editor *e = mem_zalloc(sizeof(*e));

    if (!e)
        return NULL;
    *e = (struct editor){.past = past, .color = color, .names = names, .shown = -1};
    buf_init(&e->colored, 1 << 24);
    buf_init(&e->typed, 1 << 24);
    e->el = el_init("rqlite", stdin, stdout, stderr);
    if (!e->el) {
        editor_destroy(e);
        return NULL;
    }
    (void)el_set(e->el, EL_CLIENTDATA, e);
    (void)el_set(e->el, EL_PROMPT, prompt_of);
    (void)el_set(e->el, EL_EDITOR, "emacs");
    (void)el_set(e->el, EL_SIGNAL, 0);
    (void)el_set(e->el, EL_GETCFN, next_character);
    if (past->entries)
        (void)el_set(e->el, EL_HIST, history, past->entries);
    bind_keys(e->el);
    return e;
}

void editor_destroy(struct editor *e)
{
    if (!e)
        return;
    if (e->el)
        el_end(e->el);
    buf_fini(&e->colored);
    buf_fini(&e->typed);
    mem_free(e);
}

enum input_event editor_next(struct editor *e, const char *prompt, struct slice *line)
{
    int len = 0;

    e->prompt = prompt;
    e->shown = -1;
    keys_brackets(true);
    const char *text = el_gets(e->el, &len);
    keys_brackets(false);
    if (interrupt_pending()) {
        interrupt_clear();
        (void)fputs("^C", stdout);
        return INPUT_INTERRUPTED;
    }
    if (!text || len <= 0)
        return INPUT_END;
    *line = slice_str(text); /* len counts wide characters */
    while (line->len > 0 &&
           (line->data[line->len - 1] == '\n' || line->data[line->len - 1] == '\r'))
        line->len--;
    return INPUT_LINE;
}
