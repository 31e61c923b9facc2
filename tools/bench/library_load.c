/* library_load — an application with a node in its process; library.py compiles and controls it.
 * It prints one line for each line of its input:
 *
 *   start | leads
 *   stop                 the bytes that are still allocated
 *   once TARGET SQL      the result of the statement
 *   load TARGET THREADS SHARED SECONDS RATE ROWS SQL
 *                        statements, seconds, and with a RATE the latency in µs: median, 99 %
 *
 * SHARED 1: all threads use one connection and a mutex. RATE: statements per second; 0: no limit.
 * The parameter is random, from 1 to ROWS, and each statement must return it. */
#include "library_load.h"
#include <malloc.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>

enum { THREADS_MAX = 64, SECOND_NS = 1000000000, WARM_UP = 20000, READS_PER_CLOCK = 64 };

struct load {
    int thread_count, shared, rate, rows;
    double seconds;
    int64_t began_ns, total, *latencies_ns; /* the last two: with a rate */
    pthread_mutex_t mutex;
};

struct thread {
    pthread_t id;
    struct load *load;
    struct statement *statement;
    int64_t number, count;
    uint64_t random;
};

static int64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * SECOND_NS + t.tv_nsec;
}

static void step(struct thread *t)
{
    struct load *l = t->load;

    t->random = t->random * 6364136223846793005U + 1442695040888963407U;
    const int64_t row = 1 + (int64_t)((t->random >> 32) * (uint64_t)l->rows >> 32);
    if (l->shared)
        pthread_mutex_lock(&l->mutex);
    REQUIRE(statement_run(t->statement, row) == row, "wrong result");
    if (l->shared)
        pthread_mutex_unlock(&l->mutex);
    t->count++;
}

static void *run_unlimited(void *argument)
{
    struct thread *t = argument;

    while (now_ns() - t->load->began_ns < (int64_t)(t->load->seconds * SECOND_NS))
        for (int i = 0; i < (t->load->rows > 1 ? READS_PER_CLOCK : 1); i++)
            step(t);
    return NULL;
}

/* A latency begins when its statement was due, so it includes the wait for earlier ones. */
static void *run_at_rate(void *argument)
{
    struct thread *t = argument;
    struct load *l = t->load;

    prctl(PR_SET_TIMERSLACK, 1);
    for (int64_t i = t->number; i < l->total; i += l->thread_count) {
        const int64_t due_ns = l->began_ns + (i + 1) * SECOND_NS / l->rate;
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME,
                        &(struct timespec){due_ns / SECOND_NS, due_ns % SECOND_NS}, NULL);
        step(t);
        l->latencies_ns[i] = now_ns() - due_ns;
    }
    return NULL;
}

static int compare(const void *a, const void *b)
{
    const int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;

    return (x > y) - (x < y);
}

static void load_run(struct load *l, const char *target, const char *sql)
{
    struct thread threads[THREADS_MAX];
    long long count = 0;

    l->total = (int64_t)(l->seconds * l->rate);
    l->latencies_ns = calloc((size_t)l->total + 1, sizeof(int64_t));
    REQUIRE(l->latencies_ns && l->thread_count <= THREADS_MAX, "too large");
    for (int i = 0; i < l->thread_count; i++) {
        struct thread *t = &threads[i];
        *t = (struct thread){.load = l, .number = i, .random = (uint64_t)now_ns()};
        t->statement = l->shared && i > 0 ? threads[0].statement : statement_open(target, sql);
        while (l->rows > 1 && t->count < WARM_UP)
            step(t);
        t->count = 0;
    }
    l->began_ns = now_ns();
    for (struct thread *t = threads; t < threads + l->thread_count; t++)
        REQUIRE(!pthread_create(&t->id, NULL, l->rate ? run_at_rate : run_unlimited, t), "failed");
    for (int i = 0; i < l->thread_count; i++) {
        pthread_join(threads[i].id, NULL);
        count += threads[i].count;
    }
    const double seconds = (double)(now_ns() - l->began_ns) / SECOND_NS;
    for (int i = 0; i < (l->shared ? 1 : l->thread_count); i++)
        statement_close(threads[i].statement);
    qsort(l->latencies_ns, (size_t)l->total, sizeof(int64_t), compare);
    printf("%lld %f %f %f", count, seconds, (double)l->latencies_ns[l->total / 2] / 1000,
           (double)l->latencies_ns[l->total * 99 / 100] / 1000);
    free(l->latencies_ns);
}

int main(int argc, char **argv)
{
    char line[1024], target[1024], sql[1024];

    REQUIRE(argc > 1, "see library.py");
    while (fgets(line, sizeof(line), stdin)) {
        struct load l = {.mutex = PTHREAD_MUTEX_INITIALIZER};
        if (strcmp(line, "start\n") == 0) {
            node_start(argv + 1);
        } else if (strcmp(line, "stop\n") == 0) {
            node_stop();
            const struct mallinfo2 heap = mallinfo2();
            printf("%zu", heap.uordblks + heap.hblkhd);
        } else if (strcmp(line, "leads\n") == 0) {
            printf("%d", node_leads());
        } else if (sscanf(line, "once %s %[^\n]", target, sql) == 2) {
            struct statement *s = statement_open(target, sql);
            printf("%lld", (long long)statement_run(s, 0));
            statement_close(s);
        } else if (sscanf(line, "load %s %d %d %lf %d %d %[^\n]", target, &l.thread_count,
                          &l.shared, &l.seconds, &l.rate, &l.rows, sql) == 7) {
            load_run(&l, target, sql);
        } else {
            errx(1, "unknown command: %s", line);
        }
        puts("");
        fflush(stdout);
    }
    return 0;
}
