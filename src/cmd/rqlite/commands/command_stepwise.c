/* command_stepwise.c — `.stepwise`: sends the requests of rq/stepwise.h, and says how far they have come. */
#include "command.h"

#include "confirm.h"
#include "interrupt.h"
#include "notice.h"
#include "progress.h"

#include <rq/sql.h>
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
            "at least %llu rows are changed: to go on, run .stepwise continue with the same "
            "statement; to give up, run DROP TABLE %s\n",
            rows, status.progress_table);
}

/* To SQL, an option such as --dry-run is a comment, so the statement would simply run. */
static bool may_have_option(struct slice sql)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    for (const uint8_t *gap = sql.data;;) {
        const struct sql_token token = sql_tokens_next(&tokens);
        const uint8_t *end = token.kind == SQL_TOKEN_END ? sql.data + sql.len : token.text.data;
        for (; end - gap > 2; gap++)
            if (gap[0] == '-' && gap[1] == '-' && gap[2] != '-' && !slice_byte_is_space(gap[2]))
                return true;
        if (token.kind == SQL_TOKEN_END)
            return false;
        gap = end + token.text.len;
    }
}

void command_stepwise(struct session *s, const struct statement_words *w)
{
    const bool continues = slice_equal_str_nocase(slice_str(w->words[0]), "continue");
    struct slice sql = w->raw;
    struct stepwise *run;
    struct err_text why;

    if (continues)
        (void)statement_take_word(&sql);
    if (may_have_option(sql) || slice_begins_with(sql, "--")) {
        session_error(s,
                      "usage: .stepwise [continue] SQL; it takes no option, and a comment needs a "
                      "space after --");
    } else if (stepwise_create(&run, sql, continues, &why) != 0) {
        session_error(s, ".stepwise: %s", why.text);
    } else {
        if (!confirm_applies(s) || !statement_is_destructive(sql) || confirm_ask(s))
            run_to_end(s, run);
        stepwise_destroy(run);
    }
}
