/* fuzz_changes.c — fuzzes the two parsers behind the row journal of an online migration. The input is read as
 * encoded changes, and as SQL whose writes are listed. */
#include "db_change_int.h"
#include "fuzz_int.h"

static void written_check(void *ctx, const struct db_written *w)
{
    (void)ctx;
    (void)db_token_names(w->table, "t");
    if (w->column.kind == SQL_TOKEN_END)
        return;
    (void)db_token_names(w->column, "a\"b");
    ASSERT(w->list > 0);
    ASSERT(w->assigned >= DB_ASSIGNED_CONSTANT);
}

static void change_check(const struct db_change *c)
{
    struct db_change again = {.columns = NULL};
    struct buf encoded;

    buf_init(&encoded, SIZE_MAX / 2);
    db_change_put(&encoded, c);
    struct slice rest = buf_slice(&encoded);
    ASSERT(db_change_take(&rest, &again) == 0);
    ASSERT(rest.len == 0);
    ASSERT(db_change_effect(&again) == db_change_effect(c));
    db_change_fini(&again);
    buf_fini(&encoded);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct db_change c = {.columns = NULL};

    db_written_each(slice_of(data, size), written_check, NULL);
    for (struct slice rest = slice_of(data, size); db_change_take(&rest, &c) == 0;)
        change_check(&c);
    db_change_fini(&c);
    return 0;
}
