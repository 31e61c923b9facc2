/* api_import_answer.c — keeps an answer of src/node until the procedure of the import continues. */
#include "api_import.h"

#include <rq/json/value.h>
#include <rq/util/text.h>

static void text_keep(struct err_text *out, struct slice text)
{
    (void)text_copy(out->text, sizeof(out->text), text);
}

static void answer_keep(struct api_import_answer *out, const struct node_answer *a)
{
    arena_reset(&out->arena);
    out->rc = a->rc;
    out->kind = a->body.len > 0 ? a->body.data[0] : 0;
    out->results = NULL;
    text_keep(&out->reason, slice_str(text_or(a->reason, "")));
    text_keep(&out->text, slice_str(text_or(a->text, "")));
    if (a->rc || a->body.len == 0)
        return;
    const struct slice rest = slice_of(a->body.data + 1, a->body.len - 1);
    if (out->kind != API_BODY_RESULTS) {
        text_keep(&out->text, rest);
        return;
    }
    const char *copy = arena_dup(&out->arena, rest.data, rest.len);
    if (copy)
        out->results = json_value_parse(slice_of(copy, rest.len), &out->arena);
    if (!out->results)
        text_keep(&out->text, slice_str(err_text_of(ERR_NOMEM)));
}

void api_import_answered(void *conn, const struct node_answer *a)
{
    struct api_request *r = &((struct api_conn *)conn)->request;
    struct api_import *m = api_import_of(r);

    r->ticket = 0;
    answer_keep(&m->answer, a);
    m->answer.has_arrived = true;
    env_proc_wake(&m->proc);
}

int api_import_answer_await(struct api_import *m, bool is_submitted,
                            const struct node_answer *refusal)
{
    if (!is_submitted) {
        answer_keep(&m->answer, refusal);
        return 0;
    }
    for (m->answer.has_arrived = false; !m->answer.has_arrived;)
        TRY(env_proc_wait(&m->proc, ENV_NEVER));
    return 0;
}
