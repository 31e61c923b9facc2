/* archive_target.c — parses the target of a restore, and formats times (RFC 3339 §5.6). */
#include "archive_int.h"

#include <rq/util/date.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

uint64_t archive_ms(int64_t wall_ns)
{
    return wall_ns > 0 ? ((uint64_t)wall_ns + ENV_MS_NS - 1) / ENV_MS_NS : 0;
}

const char *archive_time_text(uint64_t ms, char out[ARCHIVE_TIME_MAX])
{
    char date[DATE_TEXT_MAX];
    (void)snprintf(out, ARCHIVE_TIME_MAX, "%s.%03uZ",
                   date_text(date_of_seconds((int64_t)(ms / 1000)), date), (unsigned)(ms % 1000));
    return out;
}

/* Returns true if text begins with form, in which 0 stands for any digit. */
static bool has_form(const char *text, const char *form)
{
    for (; *form != '\0'; text++, form++)
        if (*form == '0' ? *text < '0' || *text > '9' : *text != *form)
            return false;
    return true;
}

static int pair(const char *text)
{
    return (text[0] - '0') * 10 + text[1] - '0';
}

bool archive_time_parse(const char *text, uint64_t *out)
{
    struct date date;
    if (!date_parse(text, &date) || date.year < 1970)
        return false;
    int64_t ms = date_seconds(&date) * 1000;
    text += DATE_TEXT_MAX - 1;
    if (has_form(text, ".0"))
        for (int64_t unit = 100; has_form(++text, "0"); unit /= 10)
            ms += unit * (*text - '0');
    if ((has_form(text, "+00:00") || has_form(text, "-00:00")) && text[6] == '\0' &&
        pair(text + 1) < 24 && pair(text + 4) < 60)
        ms += (int64_t)(pair(text + 1) * 60 + pair(text + 4)) * (*text == '+' ? -60000 : 60000);
    else if (strcmp(text, "Z") != 0)
        return false;
    *out = (uint64_t)ms;
    return ms >= 0;
}

int archive_target_parse(const char *time, const char *index, const char *cluster,
                         struct archive_target *out, struct err_text *why)
{
    *out = (struct archive_target){.kind = ARCHIVE_TARGET_NONE};
    if (*time && *index)
        return err_set(why, ERR_INVALID, "give either -restore-to or -restore-index, not both");
    if (*cluster && (strlen(cluster) != 16 || !hex_parse(slice_str(cluster), &out->cluster_id) ||
                     !out->cluster_id))
        return err_set(why, ERR_INVALID, "-restore-cluster must be an id of 16 hexadecimal digits");
    if (*index) {
        out->kind = ARCHIVE_TARGET_INDEX;
        if (!text_number(slice_str(index), UINT64_MAX - 1, &out->index) || out->index == 0)
            return err_set(why, ERR_INVALID, "-restore-index must be a positive number");
    } else if (strcmp(time, "latest") == 0) {
        out->kind = ARCHIVE_TARGET_LATEST;
    } else if (*time) {
        out->kind = ARCHIVE_TARGET_TIME;
        if (!archive_time_parse(time, &out->ms))
            return err_set(
                why, ERR_INVALID,
                "-restore-to must be latest, or a time with its zone such as 2026-12-19T10:15:00Z");
    }
    return 0;
}

int archive_target_as_of_parse(const char *time, struct archive_target *target,
                               struct err_text *why)
{
    if (*time && (!archive_time_parse(time, &target->as_of_ms) || target->as_of_ms == 0))
        return err_set(why, ERR_INVALID,
                       "-restore-as-of must be a time with its zone, such as 2026-12-19T10:15:00Z");
    return 0;
}
