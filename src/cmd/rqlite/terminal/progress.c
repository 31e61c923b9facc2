/* progress.c — prints the progress of a long task. */
#include "progress.h"

#include "notice.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

enum { FIRST_MS = 1000, EVERY_MS = 200, BAR = 24 };

int64_t progress_clock_ms(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

void progress_begin(struct progress *p, const char *label, uint64_t total)
{
    *p = (struct progress){
        .label = label, .total = total, .unit = "rows", .begun_ms = progress_clock_ms()};
    p->shown_ms = p->begun_ms + FIRST_MS - EVERY_MS;
}

static void amount_text(char *text, size_t cap, double amount, const char *unit)
{
    static const char *const prefixes[] = {"", "k", "M", "G", "T"};
    size_t i = 0;
    if (unit) {
        (void)snprintf(text, cap, "%.0f %s", amount, unit);
        return;
    }
    for (; amount >= 1000 && i < 4; i++)
        amount /= 1000;
    (void)snprintf(text, cap, i ? "%.1f %sB" : "%.0f %sB", amount, prefixes[i]);
}

void progress_at(struct progress *p, uint64_t done)
{
    int64_t now = progress_clock_ms();
    double seconds = (double)(now - p->begun_ms + 1) / 1000;
    double shown = (double)(p->rows ? p->rows : done);
    char amount[48], rate[48], bar[BAR + 1] = "";

    if (!p->label || now - p->shown_ms < EVERY_MS || !isatty(STDERR_FILENO))
        return;
    p->shown_ms = now;
    p->visible = true;
    amount_text(amount, sizeof(amount), shown, p->rows ? p->unit : NULL);
    amount_text(rate, sizeof(rate), shown / seconds, p->rows ? p->unit : NULL);
    (void)fputc('\r', stderr);
    notice_print(stderr, "%s: ", p->label);
    if (p->total == 0 || done > p->total) {
        (void)fprintf(stderr, "%s, %s/s\x1b[K", amount, rate);
        return;
    }
    double share = (double)done / (double)p->total;
    for (int i = 0; i < BAR; i++)
        bar[i] = i < (int)(share * (double)BAR) ? '#' : '.';
    (void)fprintf(stderr, "[%s] %3.0f%%, %s, %s/s, %.0f s left\x1b[K", bar, share * 100, amount,
                  rate, share > 0 ? seconds * (1 / share - 1) : 0);
}

void progress_end(struct progress *p)
{
    if (p->visible)
        (void)fputs("\r\x1b[K", stderr);
    p->visible = false;
}
