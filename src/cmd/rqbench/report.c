/* report.c — prints results as text or JSON. */
#include "report.h"

#include <rq/json.h>
#include <rq/json/fields.h>

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { DURATION_TEXT = 32, REPORT_MAX = 1 << 20 };

static const struct {
    const char *name;
    double share;
} quantiles[] = {{"p50", 0.5}, {"p90", 0.9}, {"p95", 0.95}, {"p99", 0.99}, {"p99.9", 0.999}};
enum { QUANTILES = sizeof(quantiles) / sizeof(quantiles[0]) };

static double per_second(uint64_t count, uint64_t total_ns)
{
    return (double)count * 1e9 / (double)total_ns; /* NaN if both are 0, as in rqlite */
}

static uint64_t mean_ns(const struct latency *l)
{
    return l->count > 0 ? l->sum_ns / l->count : 0;
}

static const char *duration(uint64_t ns, char text[DURATION_TEXT])
{
    text[http_duration_text((int64_t)ns, text)] = '\0';
    return text;
}

/* Rounds to three digits, for text output. */
static const char *rounded(uint64_t ns, char text[DURATION_TEXT])
{
    uint64_t unit = 1;
    while (ns / unit >= 1000)
        unit *= 10;
    return duration((ns + unit / 2) / unit * unit, text);
}

static void print_rate(const char *name, double rate)
{
    if (isnan(rate))
        (void)printf("%s: NaN\n", name);
    else
        (void)printf("%s: %.2f\n", name, rate);
}

static void print_details(const struct run_result *r)
{
    const struct latency *l = &r->latency;
    char text[DURATION_TEXT];
    (void)printf("Requests: %" PRIu64 " succeeded, %" PRIu64 " failed\n", l->count, r->failed);
    for (uint32_t i = 0; i < r->reason_count; i++)
        (void)printf("  %" PRIu64 " failed: %s\n", r->reasons[i].count, r->reasons[i].text);
    if (r->retries > 0)
        (void)printf("Retries: %" PRIu64 ", at most %" PRIu64 " of one transaction\n", r->retries,
                     r->retries_max);
    (void)printf("Latency: min %s", rounded(l->min_ns, text));
    (void)printf(", mean %s", rounded(mean_ns(l), text));
    for (size_t i = 0; i < QUANTILES; i++)
        (void)printf(", %s %s", quantiles[i].name,
                     rounded(latency_quantile(l, quantiles[i].share), text));
    (void)printf(", max %s\n", rounded(l->max_ns, text));
}

void report_text(const struct report *r, bool detailed)
{
    char text[DURATION_TEXT];
    if (detailed)
        print_details(r->result);
    (void)printf("Total duration: %s\n", duration(r->total_ns, text));
    print_rate("Requests/sec", per_second(r->result->latency.count, r->total_ns));
    print_rate("Statements/sec", per_second(r->result->statements, r->total_ns));
}

void report_second(const struct run_result *r, uint64_t elapsed_ns)
{
    char text[DURATION_TEXT];
    (void)fprintf(
        stderr, "\r\x1b[K%3" PRIu64 " s  %" PRIu64 " requests, %.0f/s, p99 %s, %" PRIu64 " failed",
        elapsed_ns / ENV_S_NS, r->latency.count, per_second(r->latency.count, elapsed_ns),
        rounded(latency_quantile(&r->latency, 0.99), text), r->failed);
}

/* ---- comparison ------------------------------------------------------------------------------ */

static double ratio(const struct report_pair *p)
{
    return p->second / p->first;
}

static int by_ratio(const void *a, const void *b)
{
    double x = ratio(a), y = ratio(b);
    return (x > y) - (x < y);
}

void report_comparison(const char *first, const char *second, struct report_pair *rounds,
                       uint32_t count)
{
    qsort(rounds, count, sizeof(*rounds), by_ratio);
    const struct report_pair *middle = &rounds[count / 2];
    (void)printf("Median of %u rounds: %s %.0f requests/s, %s %.0f requests/s\n", count, first,
                 middle->first, second, middle->second);
    (void)printf("Ratio of the second to the first: %.3f (lowest %.3f, highest %.3f)\n",
                 ratio(middle), ratio(&rounds[0]), ratio(&rounds[count - 1]));
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static void json_number(struct json_writer *w, const char *key, double v)
{
    json_key_str(w, key);
    json_real(w, isfinite(v) ? v : 0);
}

static void json_latencies(struct json_writer *w, const struct latency *l)
{
    json_key_str(w, "latency_ns");
    json_object_begin(w);
    json_put_u64(w, "min", l->min_ns);
    json_put_u64(w, "mean", mean_ns(l));
    for (size_t i = 0; i < QUANTILES; i++)
        json_put_u64(w, quantiles[i].name, latency_quantile(l, quantiles[i].share));
    json_put_u64(w, "max", l->max_ns);
    json_object_end(w);
}

static void json_server(struct json_writer *w, const struct report *r)
{
    json_object_begin(w);
    json_put_text(w, "url", r->url);
    json_put_u64(w, "requests", r->result->latency.count);
    json_put_u64(w, "failed", r->result->failed);
    json_key_str(w, "failures");
    json_object_begin(w);
    for (uint32_t i = 0; i < r->result->reason_count; i++)
        json_put_u64(w, r->result->reasons[i].text, r->result->reasons[i].count);
    json_object_end(w);
    json_put_u64(w, "retries", r->result->retries);
    json_put_u64(w, "retries_max", r->result->retries_max);
    json_put_u64(w, "connection_requests_min", r->result->connection_requests_min);
    json_number(w, "seconds", (double)r->total_ns / 1e9);
    json_number(w, "requests_per_second", per_second(r->result->latency.count, r->total_ns));
    json_number(w, "statements_per_second", per_second(r->result->statements, r->total_ns));
    json_latencies(w, &r->result->latency);
    json_object_end(w);
}

static void json_rounds(struct json_writer *w, struct report_pair *rounds, uint32_t count)
{
    qsort(rounds, count, sizeof(*rounds), by_ratio);
    json_number(w, "ratio", ratio(&rounds[count / 2]));
    json_number(w, "ratio_lowest", ratio(&rounds[0]));
    json_number(w, "ratio_highest", ratio(&rounds[count - 1]));
    json_put_u64(w, "rounds", count);
}

void report_json(const struct report *first, const struct report *second,
                 struct report_pair *rounds, uint32_t count)
{
    struct buf out;
    struct json_writer w;
    buf_init(&out, REPORT_MAX);
    json_writer_init(&w, &out, true, 0);
    json_object_begin(&w);
    json_key_str(&w, "servers");
    json_array_begin(&w);
    json_server(&w, first);
    if (second)
        json_server(&w, second);
    json_array_end(&w);
    if (second)
        json_rounds(&w, rounds, count);
    json_object_end(&w);
    (void)printf("%.*s\n", (int)buf_len(&out), (const char *)buf_slice(&out).data);
    buf_fini(&out);
}
