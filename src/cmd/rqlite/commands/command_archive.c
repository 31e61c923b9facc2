/* command_archive.c — `.restore --list`: prints the ranges of the log archive that a new cluster
 * can restore (docs/spec/operations.md §12.4). */
#include "command.h"

#include <rq/json/value.h>

static void member_put(struct buf *out, const char *before, const struct json_value *v,
                       const char *key)
{
    (void)buf_append_str(out, before);
    (void)buf_append_slice(out, json_member_text(v, key));
}

void command_archive_list(struct session *s)
{
    const struct json_value *root = session_get(s, "status");
    const struct json_value *archive = json_member(json_member(root, "auto_backups"), "archive");

    if (root && !archive)
        session_error(
            s, "this node has no log archive: set \"archive\": true in the file of -auto-backup");
    if (!archive)
        return;
    const struct json_value *ranges = json_member(archive, "ranges");
    for (const struct json_value *r = json_first(ranges); r; r = r->next) {
        member_put(&s->text, "cluster ", r, "cluster");
        member_put(&s->text, ": index ", r, "first_index");
        member_put(&s->text, " to ", r, "last_index");
        if (json_member(r, "first_time")) {
            member_put(&s->text, ", time ", r, "first_time");
            member_put(&s->text, " to ", r, "last_time");
        }
        (void)buf_append_byte(&s->text, '\n');
    }
    if (buf_len(&s->text) == 0)
        (void)buf_append_str(
            &s->text, "This node knows nothing to restore yet. The leader has the current list.\n");
    member_put(&s->text, "This cluster: ", archive, "cluster");
    if (json_member(archive, "ranges_time"))
        member_put(&s->text, "\nAs of: ", archive, "ranges_time");
    if (json_member(archive, "error"))
        member_put(&s->text, "\nLast error: ", archive, "error");
    (void)buf_append_byte(&s->text, '\n');
    session_say(s);
}
