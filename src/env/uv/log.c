/* log.c — formats log lines as text or JSON (reference/daemon.md, "The log"). */
#include "env_uv_int.h"
#include <rq/util/date.h>
#include <rq/util/utf8.h>

#include <stdio.h>
#include <stdlib.h>

enum { HEAD_BYTES = 200 };

static int32_t utc_offset_s(const struct env_uv_log *o, int64_t unix_s)
{
    unsigned i = o->offset_count;

    while (i > 0 && o->offsets[i - 1].from_s > unix_s)
        i--;
    return i > 0 ? o->offsets[i - 1].offset_s : 0;
}

/* Writes what precedes the message, and returns its length. */
static size_t head_put(const struct env_uv_log *o, int64_t wall_ns, enum env_log_level level,
                       const char *component, char line[HEAD_BYTES])
{
    static const char *const tags[] = {"", "", "[WARN] ", "[ERROR] "};
    const int64_t unix_s = wall_ns / (int64_t)ENV_S_NS;
    const int32_t offset_s = utc_offset_s(o, unix_s);
    const struct date d = date_of_seconds(unix_s + offset_s);
    char zone[16] = "", date[DATE_TEXT_MAX];

    if (o->offset_count > 0)
        (void)snprintf(zone, sizeof(zone), "%c%02d:%02d", offset_s < 0 ? '-' : '+',
                       abs(offset_s) / 3600, abs(offset_s) / 60 % 60);
    if (o->json)
        return (size_t)snprintf(
            line, HEAD_BYTES,
            "{\"time\":\"%s.%03d%s\",\"level\":\"%s\",\"component\":\"%.40s\",\"message\":\"",
            date_text(d, date), (int)(wall_ns / (int64_t)ENV_MS_NS % 1000), zone[0] ? zone : "Z",
            env_log_level_name(level), component);
    /* The messages of Raft begin with their level, as in rqlite. */
    return (size_t)snprintf(line, HEAD_BYTES, "[%.40s] %04d/%02u/%02u %02u:%02u:%02u%s %s",
                            component, (int)d.year, d.month, d.day, d.hour, d.minute, d.second,
                            zone, strcmp(component, "raft") == 0 ? "" : tags[level]);
}

/* Appends as much of the message as fits before `end`, and returns the new position. It replaces
 * control characters: client data in a message must not start a new log line. */
static char *message_put(struct slice message, bool json, char *at, const char *end)
{
    enum { STEP_MAX = 4 };

    for (size_t i = 0, len; i < message.len && at + STEP_MAX <= end; i += len ? len : 1) {
        const uint8_t byte = message.data[i];
        len = json ? utf8_len(message.data + i, message.len - i) : 1;
        if (json && (byte == '"' || byte == '\\'))
            *at++ = '\\';
        if (len == 0 || byte < 0x20 || byte == 0x7F)
            *at++ = len == 0 ? '?' : ' ';
        else
            at = (char *)memcpy(at, message.data + i, len) + len;
    }
    return at;
}

void uv_env_log(struct env *e, enum env_log_level level, const char *component, const char *fmt,
                va_list args)
{
    const struct env_uv_log *o = &uv_env_of(e)->log.options;
    const struct slice tail = slice_str(o->json ? "\"}\n" : "\n");
    char message[UV_LOG_LINE_BYTES] = "", line[UV_LOG_LINE_BYTES];

    /* After a halt, jobs would report errors that the disk does not have. */
    if (level < o->level || uv_env_call_is_abandoned(e))
        return;
    (void)vsnprintf(message, sizeof(message), fmt, args);
    char *at = line + head_put(o, env_wall_ns(e), level, component, line);
    at = message_put(slice_str(message), o->json, at, line + sizeof(line) - tail.len);
    memcpy(at, tail.data, tail.len);
    const size_t len = (size_t)(at - line) + tail.len;
    if (o->line) {
        line[len - 1] = '\0';
        o->line(o->ctx, level, line);
        return;
    }
    uv_stderr_put(uv_env_of(e)->log.output, level, line, len);
}

const char *uv_env_errno_text(int number, char *text, size_t cap)
{
    if (strerror_r(number, text, cap) != 0)
        (void)snprintf(text, cap, "error %d", number);
    if (text[0] >= 'A' && text[0] <= 'Z')
        text[0] = (char)(text[0] - 'A' + 'a');
    return text;
}
