/* sim_page.c — the HTML page of `rqsim report`. It has no script; the timeline is an SVG image with
 * tooltips. */
#include "sim_explain.h"
#include <math.h>
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

/* In pixels. */
static constexpr int LEFT = 50;
static constexpr int WIDTH = 1130;
static constexpr int TOP = 44;
static constexpr int ROW = 54;
static constexpr int BAR = 20;
static constexpr int LABEL_WIDTH = 16;

static const char head[] =
    "<!DOCTYPE html>\n<html lang=en><meta charset=utf-8><title>rqsim report</title><style>"
    "body{font:14px system-ui,sans-serif;max-width:1200px;margin:2em auto;color:#222}"
    "table{border-collapse:collapse}td,th{border:1px solid #ddd;padding:2px 8px;text-align:left}"
    "td.n{text-align:right}.zero{background:#fbd9d3}svg text{font-size:11px;pointer-events:none}"
    "pre{white-space:pre-wrap}.key{padding:1px 8px;margin-right:4px}"
    ".s0{fill:#555;background:#555;color:#fff}.s1,.s2{fill:#ccc;background:#ccc}"
    ".s3{fill:#b9d9f2;background:#b9d9f2}.s4{fill:#f0e442;background:#f0e442}"
    ".s5{fill:#6cc9a5;background:#6cc9a5}.s6{fill:#d9a8c9;background:#d9a8c9}"
    ".r1{stroke:#009e73}.r2{stroke:#d55e00}.r3{stroke:#222}</style>\n";

static void text_put(FILE *out, const char *text)
{
    for (; *text; text++)
        if (strchr("<>&", *text))
            (void)fprintf(out, "&#%d;", *text);
        else
            (void)fputc(*text, out);
}

/* ---- the timeline ---------------------------------------------------------------------------- */

static double x_of(const struct sim_record *r, uint64_t at_ns)
{
    return LEFT + WIDTH * (double)at_ns / (double)(r->now_ns + 1);
}

/* Returns the time at which the state or the links of mark i are replaced. */
static uint64_t mark_end_ns(const struct sim_record *r, uint32_t i)
{
    for (uint32_t k = i + 1; k < r->mark_count; k++)
        if (r->marks[k].kind == r->marks[i].kind && r->marks[k].node == r->marks[i].node)
            return r->marks[k].at_ns;
    return r->now_ns;
}

static void state_put(FILE *out, const struct sim_record *r, uint32_t i)
{
    const struct sim_mark *m = &r->marks[i];
    double x = x_of(r, m->at_ns), width = x_of(r, mark_end_ns(r, i)) - x;
    uint32_t y = TOP + m->node * ROW;

    (void)fprintf(out,
                  "<rect class=s%u x=%.1f y=%u width=%.1f height=%d><title>%.3f s: %s, term "
                  "%llu</title></rect>\n",
                  m->what, x, y, fmax(width - 0.5, 1), BAR, (double)m->at_ns / 1e9,
                  sim_state_text((enum sim_state)m->what), (unsigned long long)m->value);
    if (m->value && width >= LABEL_WIDTH)
        (void)fprintf(out, "<text x=%.1f y=%u>%llu</text>\n", x + 2, y + 14,
                      (unsigned long long)m->value);
}

static void links_put(FILE *out, const struct sim_record *r, uint32_t i, uint32_t node_count)
{
    const struct sim_mark *m = &r->marks[i];
    double x = x_of(r, m->at_ns);

    for (uint32_t node = 0; node < node_count; node++) {
        uint64_t own = 0;
        for (uint32_t other = 0; other < node_count; other++)
            own |= SIM_LINK_BIT(node, other) | SIM_LINK_BIT(other, node);
        if (m->value & own)
            (void)fprintf(out, "<rect fill=#e69f00 x=%.1f y=%u width=%.1f height=4></rect>\n", x,
                          TOP + node * ROW - 4, x_of(r, mark_end_ns(r, i)) - x);
    }
}

static void mark_put(FILE *out, const struct sim_record *r, uint32_t i, uint32_t node_count)
{
    const struct sim_mark *m = &r->marks[i];
    double x = x_of(r, m->at_ns);
    uint32_t y = TOP + m->node * ROW;

    switch (m->kind) {
    case SIM_MARK_FAULT:
        (void)fprintf(
            out, "<path fill=#c00 d='M%.1f %u l-5 -10 h10 z'><title>%.3f s: %s</title></path>\n", x,
            m->value ? y - 4 : TOP - 16, (double)m->at_ns / 1e9,
            sim_family_name((enum sim_family)m->what));
        return;
    case SIM_MARK_HEAL:
        (void)fprintf(out, "<path stroke=#222 stroke-dasharray=4 d='M%.1f 16 V%u'></path>\n", x,
                      TOP + node_count * ROW);
        return;
    case SIM_MARK_STATE:
        state_put(out, r, i);
        return;
    case SIM_MARK_LINKS:
        links_put(out, r, i, node_count);
        return;
    case SIM_MARK_REQUEST:
        (void)fprintf(out, "<path class=r%u d='M%.1f %u v5'></path>\n", m->what, x,
                      y + BAR - 4 + 5 * m->what);
        return;
    case SIM_MARK_END:
        return;
    }
}

static void timeline_put(FILE *out, const struct sim_plan *p, const struct sim_record *r)
{
    uint64_t step_s = r->now_ns / (20 * ENV_S_NS) + 1;

    (void)fputs("<p>", out);
    for (int i = 0; i <= SIM_STATE_PAUSED; i++)
        (void)fprintf(out, "<span class='key s%d'>%s</span>", i, sim_state_text((enum sim_state)i));
    (void)fprintf(
        out,
        "<p>Numbers are terms. Red triangles are faults; those in the top row have no "
        "chosen node. An orange line shows that links of the node are cut. Below each node "
        "are its requests: succeeded (green), failed (red), in doubt (black). The random "
        "faults end at the dashed line.</p>\n<svg viewBox='0 0 %d %u'>\n",
        LEFT + WIDTH + 20, TOP + p->node_count * ROW);
    for (uint64_t s = 0; s * ENV_S_NS <= r->now_ns; s += step_s)
        (void)fprintf(out, "<text x=%.1f y=10>| %llu s</text>\n", x_of(r, s * ENV_S_NS) - 1,
                      (unsigned long long)s);
    for (uint32_t i = 0; i < p->node_count; i++)
        (void)fprintf(out, "<text x=10 y=%u>n%u</text>\n", TOP + i * ROW + 14, i + 1);
    for (uint32_t i = 0; i < r->mark_count; i++)
        mark_put(out, r, i, p->node_count);
    (void)fputs("</svg>\n", out);
}

static void story_put(FILE *out, const struct sim_plan *p, const struct sim_trial *t)
{
    char *text = NULL;
    size_t len;
    FILE *story = open_memstream(&text, &len);

    ASSERT(story);
    sim_story_print(story, "", p, t);
    (void)fclose(story);
    (void)fprintf(out, "<details%s><summary>The run in sentences</summary><pre>",
                  t->failure[0] ? " open" : "");
    text_put(out, text);
    (void)fputs("</pre></details>\n", out);
    free(text);
}

/* ---- tables ---------------------------------------------------------------------------------- */

static void count_put(FILE *out, uint64_t count)
{
    (void)fprintf(out, "<td class='n%s'>%llu", count ? "" : " zero", (unsigned long long)count);
}

static void matrix_put(FILE *out, const struct sim_result *total)
{
    (void)fputs("<h2>Faults and states</h2><p>How often a fault was aimed at a node in each state. "
                "A fault without a chosen node counts for the leader. Some combinations are "
                "impossible.</p><table><tr><th>fault<th>took effect",
                out);
    for (int i = 0; i < SIM_STATE_COUNT; i++)
        (void)fprintf(out, "<th>%s", sim_state_text((enum sim_state)i));
    for (int f = 0; f < SIM_FAMILY_COUNT; f++) {
        (void)fprintf(out, "\n<tr><th>%s", sim_family_name((enum sim_family)f));
        count_put(out, total->families[f]);
        for (int i = 0; i < SIM_STATE_COUNT; i++)
            (void)fprintf(out, "<td class=n style='background:rgba(0,114,178,%.2f)'>%u",
                          fmin(0.6, log1p(total->matrix[f][i]) / 10), total->matrix[f][i]);
    }
    (void)fputs("</table>\n", out);
}

static void counts_put(FILE *out, const struct sim_sums *sums)
{
    (void)fputs("<h2>Probes</h2><table><tr><th>situation<th>count<th>seeds", out);
    for (int i = 0; i < SIM_PROBE_COUNT; i++) {
        (void)fputs("\n<tr><td>", out);
        text_put(out, sim_probe_text((enum sim_probe)i));
        count_put(out, sums->total.probes[i]);
        count_put(out, sums->probe_seeds[i]);
    }
    (void)fputs("</table>\n<h2>Oracles</h2><table><tr><th>oracle<th>property<th>evaluations", out);
    for (int i = 0; i < SIM_ORACLE_COUNT; i++) {
        (void)fprintf(out, "\n<tr><th>%s<td>", sim_oracle_name((enum sim_oracle)i));
        text_put(out, sim_oracle_text((enum sim_oracle)i));
        count_put(out, sums->total.evaluations[i]);
    }
    (void)fputs("</table>\n", out);
}

/* A row of the table starts with a name, its lines, and the executed lines. */
static void coverage_put(FILE *out, FILE *table)
{
    char line[256];

    (void)fputs("<h2>Line coverage</h2><table><tr><th>module<th>lines<th colspan=2>executed", out);
    while (fgets(line, sizeof(line), table)) {
        char *rest;
        const char *name = strtok_r(line, " ", &rest);
        double lines = name ? strtod(rest, &rest) : 0;
        if (!(lines > 0))
            continue;
        double share = strtod(rest, NULL) / lines;
        (void)fputs("\n<tr><td>", out);
        text_put(out, name);
        (void)fprintf(out, "<td class=n>%.0f<td class=n>%.1f %%<td><meter value=%.3f></meter>",
                      lines, 100 * share, share);
    }
    (void)fputs("</table>\n", out);
}

void sim_page_write(FILE *out, const struct sim_plan *p, const struct sim_trial *t,
                    const struct sim_sums *sums, FILE *coverage)
{
    (void)fprintf(out, "%s<h1>Seed %llu, profile %s: ", head, (unsigned long long)p->seed,
                  sim_profile_name(p->profile));
    text_put(out, t->failure[0] ? t->failure : "all checks pass");
    (void)fputs("</h1>\n", out);
    timeline_put(out, p, &t->record);
    story_put(out, p, t);
    (void)fprintf(out, "<h1>Sums of %llu runs, with %llu violations</h1>\n",
                  (unsigned long long)sums->seeds, (unsigned long long)sums->violations);
    matrix_put(out, &sums->total);
    counts_put(out, sums);
    if (coverage)
        coverage_put(out, coverage);
    (void)fputs("</html>\n", out);
}
