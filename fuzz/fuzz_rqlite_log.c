/* fuzz_rqlite_log.c — the reader of rqlite's raft.db. */
#include <rq/shell_text/rqlite_log.h>
#include <rq/util/assert.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    enum { AFTER = 2 };
    uint64_t index;

    if (rqlite_log_last_write(slice_of(data, len), AFTER, &index) == 0)
        ASSERT(index == 0 || index > AFTER);
    return 0;
}
