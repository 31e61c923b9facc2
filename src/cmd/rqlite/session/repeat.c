/* repeat.c — the loop of .watch and .hosts. */
#include "repeat.h"

#include "interrupt.h"
#include "notice.h"
#include "progress.h"

#include <rq/shell_text/statement.h>
#include <rq/util/text.h>

#include <stdlib.h>
#include <time.h>

enum { SECONDS_DEFAULT = 2, SECONDS_MAX = 1000000000 };

/* Removes a number from the start of text. */
static bool take_number(struct slice *text, double *number)
{
    char digits[32], *end = NULL;
    size_t len = 0;

    while (len < text->len && len < sizeof(digits) - 1 && strchr("0123456789.", text->data[len]))
        len++;
    if (len == 0 || (len < text->len && text->data[len] != ' '))
        return false;
    (void)text_copy(digits, sizeof(digits), slice_of(text->data, len));
    *number = strtod(digits, &end);
    *text = slice_trim(slice_of(text->data + len, text->len - len));
    return *end == '\0';
}

void repeat_pause_until(int64_t then_ms)
{
    for (int64_t left = then_ms - progress_clock_ms(); left > 0 && !interrupt_pending();
         left = then_ms - progress_clock_ms()) {
        const struct timespec t = {left / 1000, left % 1000 * 1000000};
        (void)nanosleep(&t, NULL);
    }
}

/* Clears the terminal, if there is one, and prints the line above a result. */
static void heading_print(struct session *s, struct slice title, double seconds)
{
    char stamp[32];
    const time_t now = time(NULL);
    struct tm parts;

    if (s->out != stdout || s->batch)
        return;
    (void)strftime(stamp, sizeof(stamp), "%H:%M:%S", localtime_r(&now, &parts));
    if (s->on_screen)
        (void)fputs("\x1b[H\x1b[2J", stdout);
    notice_print(stdout, "%s, every %g s: %.*s\n", stamp, seconds,
                 (int)(title.len > 200 ? 200 : title.len), (const char *)title.data);
}

struct repeat repeat_take(struct slice *text)
{
    struct repeat r = {SECONDS_DEFAULT, 0};

    if (take_number(text, &r.seconds))
        (void)take_number(text, &r.count);
    r.seconds = r.seconds > (double)SECONDS_MAX ? (double)SECONDS_MAX : r.seconds;
    return r;
}

/* A failure ends the repetition in a script, but not after a command that was typed. */
static bool may_repeat(const struct session *s)
{
    if (interrupt_pending())
        return false;
    return s->input.typed ? !s->leaving : session_continues(s);
}

void repeat_run(struct session *s, struct repeat r, repeat_fn *action, struct slice text)
{
    const bool paged = s->pager;
    const bool endless = r.count < 1;

    s->pager = false;
    for (double n = 0; (endless || n < r.count) && may_repeat(s); n++) {
        int64_t next = progress_clock_ms() + (int64_t)(r.seconds * 1000);
        heading_print(s, text, r.seconds);
        action(s, text);
        if (s->interrupted)
            break;
        if (endless || n + 1 < r.count)
            repeat_pause_until(next);
    }
    if (s->interactive && interrupt_pending()) {
        (void)printf("\n"); /* after the ^C that the terminal prints */
        interrupt_clear();
    }
    s->pager = paged;
}
