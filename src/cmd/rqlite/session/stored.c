/* stored.c — see stored.h. */
#include "stored.h"

#include <rq/util/base64.h>
#include <rq/util/text.h>

bool stored_is_wanted(const struct session *s)
{
    return s->exporting || s->style.mode == PRINT_INSERT;
}

/* If memory is short, v remains as it is. */
static void string_make(struct json_value *v, const struct json_value *array, bool as_base64,
                        struct arena *a)
{
    struct buf bytes, encoded;
    uint64_t byte;

    buf_init(&bytes, SIZE_MAX / 4);
    buf_init(&encoded, SIZE_MAX / 4);
    for (const struct json_value *b = json_first(array); b; b = b->next)
        (void)buf_append_byte(&bytes, text_number(b->text, UINT8_MAX, &byte) ? (uint8_t)byte : 0);
    if (as_base64)
        (void)base64_append(&encoded, buf_slice(&bytes));
    const struct slice text = buf_slice(as_base64 ? &encoded : &bytes);
    uint8_t *kept = bytes.failed || encoded.failed ? NULL : arena_alloc(a, text.len + 1);
    if (kept) {
        memcpy(kept, text.len ? text.data : (const uint8_t *)"", text.len);
        *v = (struct json_value){
            .next = v->next, .text = slice_of(kept, text.len), .kind = JSON_VALUE_STRING};
    }
    buf_fini(&bytes);
    buf_fini(&encoded);
}

void stored_strings_make(const struct session *s, const struct json_value *result, struct arena *a)
{
    const enum print_mode mode = s->style.mode;
    const bool needs_utf8 = mode == PRINT_JSON || mode == PRINT_JSONL;

    if (!s->exporting || mode == PRINT_INSERT)
        return;
    for (const struct json_value *row = json_first(json_member(result, "values")); row;
         row = row->next) {
        for (struct json_value *v = row->child; v; v = v->next) {
            if (v->kind == JSON_VALUE_ARRAY && !s->blobarray)
                string_make(v, v, true, a);
            else if (v->kind == JSON_VALUE_OBJECT && !needs_utf8)
                string_make(v, json_member(v, "text"), false, a);
        }
    }
}
