/* api_target.h — the entry point of the targets that send their input to a node. Each defines
 * play(). */
#ifndef FUZZ_API_TARGET_H
#define FUZZ_API_TARGET_H

#include "api_fixture.h"
#include "fuzz_int.h"

#include <rq/http.h>
#include <rq/json.h>
#include <rq/util/mem.h>
#include <strings.h>

enum { INPUTS_PER_NODE = 400, PIECES_MAX = 60 };
enum delivery { WHOLE, HALVES, PIECES, HANG_UP };

static void play(enum delivery how, struct slice bytes);

static struct api_world world;
static uint64_t inputs;

static bool contains(struct slice bytes, const char *text)
{
    size_t len = strlen(text);
    for (size_t i = 0; i + len <= bytes.len; i++)
        if (memcmp(bytes.data + i, text, len) == 0)
            return true;
    return false;
}

/* A recursive query may never end: db_timeout reads the clock, and the simulated clock does not
 * advance during a job. */
static bool may_be_endless(struct slice bytes)
{
    for (size_t i = 0; i + 9 <= bytes.len; i++)
        if (strncasecmp((const char *)bytes.data + i, "RECURSIVE", 9) == 0)
            return true;
    return false;
}

static void check_json(struct slice body)
{
    struct json_reader r;
    struct arena arena;
    enum json_event e;

    arena_init(&arena, SIZE_MAX / 8);
    json_reader_init(&r, body, 100, &arena);
    do {
        e = json_next(&r);
        ASSERT(e != JSON_ERROR);
    } while (e != JSON_END);
    for (size_t i = r.at; i < body.len; i++)
        ASSERT(body.data[i] == '\n');
    arena_fini(&arena);
}

static void deliver(enum delivery how, struct slice bytes)
{
    size_t piece = bytes.len;

    if (how == PIECES)
        piece = bytes.len / PIECES_MAX + 7;
    else if (how == HALVES)
        piece = bytes.len / 2 + 1;
    for (size_t at = 0; at < bytes.len; at += piece) {
        size_t len = bytes.len - at < piece ? bytes.len - at : piece;
        api_world_send(&world, slice_of(bytes.data + at, len));
        if (how != WHOLE && how != HANG_UP)
            (void)world_run_for(world.world, ENV_MS_NS);
    }
}

/* Checks that the next client is served, with a read that goes through the log. */
static void probe(void)
{
    static const char request[] =
        "GET /db/query?level=strong&q=SELECT+1 HTTP/1.1\r\nHost: n1\r\n\r\n";
    static const char body[] =
        "{\"results\":[{\"columns\":[\"1\"],\"types\":[\"integer\"],\"values\":[[1]]}]}";

    api_world_dial(&world);
    api_world_send(&world, slice_str(request));
    for (int steps = 0; world.answer_len == 0 && steps < 300; steps++)
        (void)world_run_for(world.world, API_WORLD_STEP_MS * ENV_MS_NS);
    struct slice answer = slice_of(world.answer, world.answer_len);
    ASSERT(contains(answer, "HTTP/1.1 200 OK\r\n"));
    ASSERT(contains(answer, body));
    api_world_leave(&world);
    node_check(world.node);
}

static void library_init(void)
{
    int rc = db_library_init(true);
    ASSERT(rc == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0 || may_be_endless(slice_of(data, size)))
        return 0;
    if (inputs % INPUTS_PER_NODE == 0) {
        if (inputs)
            api_world_destroy(&world);
        else
            library_init();
        api_world_create(&world, inputs + 1);
    }
    inputs++;
    play((enum delivery)(data[0] & 3), slice_of(data + 1, size - 1));
    probe();
    return 0;
}

#endif
