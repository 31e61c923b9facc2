/* health.c — begins and ends the conditions of one node, and merges the reports of several.
 *
 * A report is a sequence of:  u8 kind, u32 age in seconds, node, NUL, cause, NUL */
#include <rq/health.h>

#include <rq/util/endian.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { HEAD_BYTES = 5 };
static_assert((HEAD_BYTES + HEALTH_NODE_BYTES + HEALTH_CAUSE_BYTES) * HEALTH_FINDINGS_MAX <=
                  HEALTH_REPORT_BYTES_MAX,
              "a report has room for all findings");

void health_raise(struct health *h, enum health_kind kind, const char *node, const char *fmt, ...)
{
    const char *name = node ? node : h->self;
    struct health_finding *f = h->findings, *const end = f + h->count;
    va_list args;

    while (f < end && (f->kind != kind || strcmp(f->node, name) != 0))
        f++;
    if (f < end && f->last_ms == h->now_ms)
        return;
    if (f == end) {
        if (h->count == HEALTH_FINDINGS_MAX)
            return;
        h->count++;
        *f = (struct health_finding){.kind = kind, .first_ms = h->now_ms};
        text_copy(f->node, sizeof(f->node), slice_str(name));
    }
    f->last_ms = h->now_ms;
    va_start(args, fmt);
    (void)vsnprintf(f->cause, sizeof(f->cause), fmt, args);
    va_end(args);
}

static uint32_t age_s(const struct health *h, const struct health_finding *f)
{
    return (uint32_t)((h->now_ms - f->first_ms) / 1000);
}

bool health_check_end(struct health *h)
{
    bool changed = false;

    for (uint32_t i = 0; i < h->count;) {
        struct health_finding *f = &h->findings[i];
        const struct health_rule *rule = health_rule(f->kind);
        const uint64_t linger_ms = f->has_begun ? rule->linger_s * UINT64_C(1000) : 0;
        const char *of = f->node[0] ? " of node " : "";

        if (h->now_ms - f->last_ms > linger_ms) {
            if (f->has_begun)
                env_log(h->env, "health", "%s%s%s has ended after %u s", rule->name, of, f->node,
                        age_s(h, f));
            changed |= f->has_begun;
            memmove(f, f + 1, (--h->count - i) * sizeof(*f));
            continue;
        }
        if (!f->has_begun && age_s(h, f) >= rule->delay_s) {
            changed = f->has_begun = true;
            env_log_at(h->env, rule->is_critical ? ENV_LOG_ERROR : ENV_LOG_WARN, "health",
                       "%s%s%s: %s. %s", rule->name, of, f->node, f->cause, rule->remedy);
        }
        i++;
    }
    h->now_ms += HEALTH_CHECK_MS;
    return changed;
}

/* The order is the same on all nodes. */
static int compare(const struct health_condition *a, const struct health_condition *b)
{
    const int severity = health_rule(b->kind)->is_critical - health_rule(a->kind)->is_critical;

    if (severity != 0)
        return severity;
    return a->kind != b->kind ? (int)a->kind - (int)b->kind : strcmp(a->node, b->node);
}

void health_list_add(struct health_list *list, const struct health_condition *c)
{
    uint32_t at = 0;

    while (at < list->count && compare(&list->items[at], c) < 0)
        at++;
    if (at == HEALTH_LIST_MAX || (at < list->count && compare(&list->items[at], c) == 0))
        return;
    if (list->count < HEALTH_LIST_MAX)
        list->count++;
    memmove(list->items + at + 1, list->items + at, (list->count - 1 - at) * sizeof(*c));
    list->items[at] = *c;
}

void health_list_own(const struct health *h, struct health_list *list)
{
    for (const struct health_finding *f = h->findings; f < h->findings + h->count; f++)
        if (f->has_begun)
            health_list_add(
                list, &(struct health_condition){f->kind, f->node, h->self, f->cause, age_s(h, f)});
}

void health_report_put(const struct health *h, struct buf *out)
{
    for (const struct health_finding *f = h->findings; f < h->findings + h->count; f++) {
        uint8_t head[HEAD_BYTES] = {(uint8_t)f->kind};
        if (!f->has_begun)
            continue;
        put_u32(head + 1, age_s(h, f));
        (void)buf_append(out, head, sizeof(head));
        (void)buf_append(out, f->node, strlen(f->node) + 1);
        (void)buf_append(out, f->cause, strlen(f->cause) + 1);
    }
}

/* Returns NULL unless a NUL ends the text within bytes_max. */
static const char *string_take(struct slice *rest, size_t bytes_max)
{
    const uint8_t *start = rest->data;
    const uint8_t *end = memchr(start, 0, rest->len < bytes_max ? rest->len : bytes_max);

    if (!end)
        return NULL;
    *rest = slice_of(end + 1, rest->len - (size_t)(end + 1 - start));
    return (const char *)start;
}

void health_list_report(struct slice report, const char *reporter, struct health_list *list)
{
    while (report.len > HEAD_BYTES) {
        const uint8_t *head = report.data;
        report = slice_of(head + HEAD_BYTES, report.len - HEAD_BYTES);
        const char *node = string_take(&report, HEALTH_NODE_BYTES);
        const char *cause = string_take(&report, HEALTH_CAUSE_BYTES);
        if (!node || !cause)
            return;
        if (head[0] < HEALTH_KINDS)
            health_list_add(list, &(struct health_condition){(enum health_kind)head[0], node,
                                                             reporter, cause, get_u32(head + 1)});
    }
}
