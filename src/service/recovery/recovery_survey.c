/* recovery_survey.c — asks the old members of a cluster what they have, and lists its store. */
#include "recovery_int.h"

#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

/* ---- the nodes ------------------------------------------------------------------------------- */

const struct survey_answer *survey_at(const struct survey *s, const char *addr)
{
    for (uint32_t i = 0; i < s->count; i++)
        if (strcmp(s->answers[i].addr, addr) == 0)
            return &s->answers[i];
    return NULL;
}

/* This node can have several addresses, so its own answer does not count. */
const struct survey_answer *survey_of_member(const struct survey *s, const struct wire_member *m)
{
    for (const struct survey_answer *a = s->answers; a < s->answers + s->count; a++) {
        const struct wire_identity *x = &a->identity;
        if (a->kind != ANSWER_IDENTITY || x->start_id == s->self.start_id)
            continue;
        if (m->store_id != 0 ? x->store_id == m->store_id
                             : x->cluster_id != 0 && strcmp(x->name, m->name) == 0)
            return a;
    }
    return NULL;
}

const struct wire_identity *survey_identity_of(const struct survey *s, const struct wire_member *m)
{
    const struct survey_answer *a = survey_of_member(s, m);

    if (m->store_id == s->self.store_id)
        return &s->self;
    return a ? &a->identity : NULL;
}

/* A member that was added during the survey has not been asked. */
bool survey_is_incomplete(const struct survey *s)
{
    bool is = s->self.is_incomplete;

    for (uint32_t i = 0; i < s->count; i++)
        is |= s->answers[i].kind == ANSWER_IDENTITY && s->answers[i].identity.is_incomplete;
    for (uint32_t i = 0; i < s->self.conf.count; i++)
        is |= !survey_at(s, s->self.conf.members[i].addr);
    return is;
}

static void self_describe(struct survey *s)
{
    const struct wire_conf *previous = node_previous_conf(s->node);

    node_identity_get(s->node, &s->self);
    s->previous.count = 0;
    if (previous)
        s->previous = *previous;
}

static void answered(void *ctx, int rc, const struct wire_identity *identity, const char *why)
{
    struct survey_answer *a = ctx;

    if (rc == 0) {
        a->kind = ANSWER_IDENTITY;
        a->identity = *identity;
    } else if (rc != ERR_RESET && rc != ERR_TIMEOUT && rc != ERR_INVALID) {
        a->kind = ANSWER_REFUSAL;
        (void)err_set(&a->refusal, rc, "%s", text_or(why, err_text_of(rc)));
    }
    ASSERT(a->survey->asking > 0);
    if (--a->survey->asking == 0)
        env_proc_wake(a->survey->proc);
}

static void members_ask(struct survey *s, const struct wire_conf *conf, const char *own_addr)
{
    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++) {
        if (survey_at(s, m->addr))
            continue;
        struct survey_answer *a = &s->answers[s->count++];
        a->survey = s;
        memcpy(a->addr, m->addr, sizeof(a->addr));
        if (strcmp(m->addr, own_addr) == 0)
            continue;
        s->asking++;
        const int rc = node_inquire(s->node, m->addr, answered, a);
        if (rc != 0)
            answered(a, rc, NULL, NULL);
    }
}

int survey_run(struct survey *s, const char *own_addr, const struct wire_conf *listed)
{
    ASSERT(s->asking == 0);
    self_describe(s);
    mem_free(s->answers);
    s->count = 0;
    const size_t most = s->self.conf.count + s->previous.count + (listed ? listed->count : 0);
    s->answers = mem_zalloc(mem_array_bytes(most + 1, sizeof(*s->answers)));
    if (!s->answers)
        return ERR_NOMEM;
    members_ask(s, &s->self.conf, own_addr);
    members_ask(s, &s->previous, own_addr);
    if (listed)
        members_ask(s, listed, own_addr);
    while (s->asking > 0)
        TRY(env_proc_wait(s->proc, ENV_NEVER));
    self_describe(s);
    return 0;
}

/* ---- the store ------------------------------------------------------------------------------- */

void survey_store_list(struct survey_store *s, struct env *e, const char *path,
                       const atomic_bool *cancel)
{
    struct objstore_config settings;
    struct objstore *store = NULL;

    s->state = STORE_NOT_CONFIGURED;
    if (path[0] == '\0')
        return;
    s->why.text[0] = '\0';
    int rc = objstore_open(e, path, OBJSTORE_LIST, &settings, &store, &s->why);
    if (rc == 0)
        rc = archive_listing_read(&s->listing, store, cancel, &s->why);
    objstore_free(store);
    s->state = rc == 0 ? STORE_LISTED : STORE_UNREADABLE;
    if (rc == ERR_CANCELED || (rc != 0 && s->why.text[0] == '\0'))
        (void)err_set(&s->why, rc, "%s", err_text_of(rc == ERR_CANCELED ? ERR_TIMEOUT : rc));
}
