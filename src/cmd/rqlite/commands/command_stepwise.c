/* command_stepwise.c — `.stepwise`: sends the requests of rq/stepwise.h, and says how far they have come. */
#include "command.h"

#include "interrupt.h"
#include "notice.h"
#include "progress.h"

#include <rq/stepwise.h>

/* Returns false after printing a message. */
static bool request_make(struct session *s, struct stepwise *run, struct progress *progress)
{
    const struct stepwise_request next = stepwise_request(run);
    struct client_request r = {
        .method = "POST", .path = next.path, .body = next.body, .once = next.needs_key};
    char key[SESSION_KEY_MAX];
    struct err_text why;

    if (interrupt_pending()) {
        progress_end(progress);
        session_interrupted(s, false);
        return false;
    }
    if (next.needs_key && s->supports_keys && session_key_make(key))
        r.key = key;
    const struct client_reply *reply = session_fetch(s, &r);
    if (!reply)
        return false;
    if (stepwise_take(run, reply->json, &why) == 0)
        return true;
    progress_end(progress);
    session_error(s, ".stepwise: %s", why.text);
    return false;
}

static void run_to_end(struct session *s, struct stepwise *run)
{
    struct stepwise_status status = stepwise_status(run);
    struct progress progress;

    progress_begin(&progress, "changed", 0);
    while (status.stage != STEPWISE_FINISHED && request_make(s, run, &progress)) {
        status = stepwise_status(run);
        progress.total = status.total;
        progress.rows = status.changed;
        if (status.changed > 0)
            progress_at(&progress, status.examined);
    }
    progress_end(&progress);
    const unsigned long long rows = status.changed;
    if (status.stage == STEPWISE_FINISHED)
        (void)printf("%llu row%s affected\n", rows, rows == 1 ? "" : "s");
    else if (status.stage == STEPWISE_UNFINISHED)
        notice_print(
            s->errors,
            "at least %llu rows are changed: to go on, repeat the command with --continue; "
            "to give up, run DROP TABLE %s\n",
            rows, status.progress_table);
}

void command_stepwise(struct session *s, const struct statement_words *w)
{
    struct slice sql = w->raw;
    struct stepwise *run;
    struct err_text why;

    /* To SQL, an option would be a comment. */
    const bool continues = strcmp(w->words[0], "--continue") == 0;
    if (continues)
        (void)statement_take_word(&sql);
    if (slice_begins_with(sql, "--")) {
        session_error(s, "usage: .stepwise [--continue] SQL");
    } else if (stepwise_create(&run, sql, continues, &why) != 0) {
        session_error(s, ".stepwise: %s", why.text);
    } else {
        run_to_end(s, run);
        stepwise_destroy(run);
    }
}
