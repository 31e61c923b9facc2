/* log_options.c — turns the flags -log-… into the options of the log (reference/daemon.md, "The log").
 *
 * The process runs in UTC, so that SQLite's `localtime` is the same on all nodes. The offsets of
 * the log's time zone are therefore looked up in advance, before TZ is changed. */
#include <rq/process.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { DAY_S = 24 * 3600, YEARS = 30 };

static int32_t offset_at(time_t t)
{
    struct tm local;

    return localtime_r(&t, &local) ? (int32_t)local.tm_gmtoff : 0;
}

/* Returns the second at which the offset from UTC changes between two times whose offsets
 * differ. */
static time_t change_between(time_t before, time_t after)
{
    while (after - before > 1) {
        time_t middle = before + (after - before) / 2;
        if (offset_at(middle) == offset_at(before))
            before = middle;
        else
            after = middle;
    }
    return after;
}

/* Stores the current offset of the time zone from UTC, and its changes in the next YEARS years. */
static void offsets_find(struct env_uv_log *out)
{
    const time_t now = time(NULL);

    tzset();
    out->offsets[out->offset_count++] = (struct env_uv_offset){0, offset_at(now)};
    for (time_t t = now; t < now + (time_t)YEARS * 365 * DAY_S; t += DAY_S) {
        int32_t next = offset_at(t + DAY_S);
        if (next != offset_at(t) && out->offset_count < ENV_UV_OFFSETS_MAX)
            out->offsets[out->offset_count++] =
                (struct env_uv_offset){change_between(t, t + DAY_S), next};
    }
}

/* The C library takes an unknown name for UTC without an error. */
static bool zone_exists(const char *name)
{
    const char *folder = getenv("TZDIR");
    char path[4096], magic[4] = "";

    (void)snprintf(path, sizeof(path), "%s/%s", folder ? folder : "/usr/share/zoneinfo", name);
    FILE *f = fopen(path, "r");
    if (f) {
        (void)!fread(magic, 1, sizeof(magic), f);
        (void)fclose(f);
    }
    return memcmp(magic, "TZif", sizeof(magic)) == 0;
}

int log_options_of(const struct flags *f, struct env_uv_log *out, struct err_text *why)
{
    const char *zone = f->log_timezone;
    bool is_named = zone[0] != '\0' && strcmp(zone, "local") != 0;

    if (runner_log_options(f, out, why) != 0)
        return ERR_INVALID;
    if (is_named && strcmp(zone, "UTC") != 0 && !zone_exists(zone))
        return err_set(why, ERR_INVALID,
                       "-log-timezone: this machine has no time zone %s; use UTC, local, or a name "
                       "such as Europe/Berlin from the package tzdata",
                       zone);
    if (is_named && setenv("TZ", zone, 1) != 0)
        return err_set(why, ERR_NOMEM, "cannot set the time zone");
    if (zone[0] != '\0')
        offsets_find(out);
    if (setenv("TZ", "UTC0", 1) != 0)
        return err_set(why, ERR_NOMEM, "cannot set the time zone");
    tzset();
    return 0;
}
