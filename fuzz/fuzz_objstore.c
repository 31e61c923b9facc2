/* fuzz_objstore.c — any bytes as a shared file of AWS, and as a response of S3.
 *
 * A value of a profile is a part of one line. A response is accepted only if it is well-formed XML, and the
 * status of a failure never becomes that of a success. */
#include "fuzz_int.h"
#include "objstore_int.h"

#include <rq/util/assert.h>
#include <rq/util/text.h>

static void profile_read(struct slice text)
{
    struct objstore_profile p = {.name = "default", .config = text};

    arena_init(&p.arena, OBJSTORE_CONFIG_MAX);
    const char *value = objstore_profile_value(&p, NULL, "endpoint_url");
    ASSERT(value[0] == '\0' || text_contains(text, value));
    ASSERT(!strchr(value, '\n'));
    objstore_profile_fini(&p);
}

static void key_count(void *count, struct slice key)
{
    (void)key;
    ++*(size_t *)count;
}

static void response_read(struct slice text)
{
    const struct objstore s = {.s3.region = "here"};
    struct objstore_exchange x = {.method = "POST", .status = STATUS_OK};
    size_t visited = 0, keys = 0;
    struct err_text why;
    struct buf token;

    buf_init(&token, 64);
    const bool is_well_formed = objstore_xml_each(text, "Key", key_count, &keys);
    if (objstore_s3_page_read(text, &token, (struct objstore_visitor){key_count, &visited}, &why) ==
        0)
        ASSERT(is_well_formed && visited == keys);
    buf_fini(&token);
    buf_init(&x.answer, OBJSTORE_ANSWER_MAX);
    (void)buf_append_slice(&x.answer, text);
    objstore_s3_status_correct(&x);
    ASSERT(x.status != STATUS_OK || is_well_formed);
    x.status = STATUS_BAD_REQUEST;
    objstore_s3_status_correct(&x);
    ASSERT(x.status == STATUS_BAD_REQUEST);
    ASSERT(objstore_s3_refusal(&s, "key", &x, true, &why) != 0);
    buf_fini(&x.answer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    profile_read(slice_of(data, size));
    response_read(slice_of(data, size));
    return 0;
}
