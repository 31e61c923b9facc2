/* test_self_test.c — versions of SQLite write the frames of a WAL in different ways. A filter between
 * SQLite and the VFS imitates them, whichever version is linked. */
#include "db_fixture.h"

#include "db_int.h"

static enum manner {
    HEADER_FIRST, /* up to SQLite 3.54 */
    PAGE_FIRST,   /* SQLite 3.55 */
    WHOLE_FRAMES, /* no version: one write for both */
    NO_OVERWRITE, /* no version: a second write of a page does not reach the VFS */
} manner;

static sqlite3_vfs real_vfs;
static sqlite3_io_methods real, filter;
static struct { /* the last write, which may be the first half of a new frame */
    sqlite3_file *file;
    uint8_t bytes[DB_PAGE_BYTES];
    int len;
    sqlite3_int64 offset;
} held;
static bool has_read_frame; /* SQLite reads a whole frame only to write its header again */

static int held_write(void)
{
    const int len = held.len;

    held.len = 0;
    if (len == 0 || (len == DB_PAGE_BYTES && manner == NO_OVERWRITE))
        return SQLITE_OK;
    return real.xWrite(held.file, held.bytes, len, held.offset);
}

static int frame_write(sqlite3_file *file, const uint8_t *frame, sqlite3_int64 offset)
{
    enum { HEADER = WAL_FRAME_HEADER_BYTES };
    int rc = SQLITE_OK;

    if (manner == WHOLE_FRAMES)
        return real.xWrite(file, frame, WAL_FRAME_BYTES, offset);
    if (manner != PAGE_FIRST)
        rc = real.xWrite(file, frame, HEADER, offset);
    if (rc == SQLITE_OK)
        rc = real.xWrite(file, frame + HEADER, DB_PAGE_BYTES, offset + HEADER);
    if (rc == SQLITE_OK && manner == PAGE_FIRST)
        rc = real.xWrite(file, frame, HEADER, offset);
    return rc;
}

static int filter_write(sqlite3_file *file, const void *bytes, int len, sqlite3_int64 offset)
{
    const int first_len = SQLITE_VERSION_NUMBER >= 3055000 ? DB_PAGE_BYTES : WAL_FRAME_HEADER_BYTES;
    const bool renews_checksum = has_read_frame;

    has_read_frame = false;
    if (held.len > 0 && held.len + len == WAL_FRAME_BYTES &&
        wal_frame_at((uint64_t)held.offset) == wal_frame_at((uint64_t)offset)) {
        const sqlite3_int64 start = held.offset < offset ? held.offset : offset;
        uint8_t frame[WAL_FRAME_BYTES];
        memcpy(frame + (held.offset - start), held.bytes, (size_t)held.len);
        memcpy(frame + (offset - start), bytes, (size_t)len);
        held.len = 0;
        return frame_write(file, frame, start);
    }
    const int rc = held_write();
    if (rc != SQLITE_OK)
        return rc;
    held.file = file;
    held.len = len;
    held.offset = offset;
    memcpy(held.bytes, bytes, (size_t)len);
    return len == first_len && !renews_checksum ? SQLITE_OK : held_write();
}

static int filter_read(sqlite3_file *file, void *bytes, int len, sqlite3_int64 offset)
{
    const int rc = held_write();

    has_read_frame = len == WAL_FRAME_BYTES;
    return rc ? rc : real.xRead(file, bytes, len, offset);
}

static int filter_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out)
{
    const int rc = real_vfs.xOpen(vfs, name, file, flags, out);

    if (rc != SQLITE_OK || !(flags & SQLITE_OPEN_WAL))
        return rc;
    filter = real = *file->pMethods;
    filter.xWrite = filter_write;
    filter.xRead = filter_read;
    file->pMethods = &filter;
    return rc;
}

static int self_test(enum manner m, struct err_text *why)
{
    const struct db_config config = config_default();
    struct node_db n;

    manner = m;
    node_db_init(&n, 1, &config);
    const int rc = db_self_test(n.env, why);
    node_db_fini(&n);
    return rc;
}

static void test_both_orders_of_header_and_page_work(void **state)
{
    struct err_text why;

    (void)state;
    assert_int_equal(self_test(HEADER_FIRST, &why), 0);
    assert_int_equal(self_test(PAGE_FIRST, &why), 0);
}

static void test_unknown_writes_are_refused(void **state)
{
    struct err_text why;

    (void)state;
    assert_int_equal(self_test(WHOLE_FRAMES, &why), ERR_NOT_SUPPORTED);
    assert_non_null(strstr(why.text, sqlite3_libversion()));
    assert_non_null(strstr(why.text, "(a small commit)"));
}

static void test_a_wrong_result_without_an_error_is_refused(void **state)
{
    struct err_text why;

    (void)state;
    assert_int_equal(self_test(NO_OVERWRITE, &why), ERR_NOT_SUPPORTED);
    assert_non_null(strstr(why.text, "(pages that one transaction writes twice)"));
}

/* The linker puts this function in the place of SQLite's. */
static int version_number = RQ_SQLITE_SAFE_NUMBER;
__attribute__((used)) int __wrap_sqlite3_libversion_number(void);
int __wrap_sqlite3_libversion_number(void)
{
    return version_number;
}

static void test_a_version_with_a_known_bug_needs_the_override(void **state)
{
    struct err_text why;

    (void)state;
    version_number = 3053004;
    const int rc = self_test(HEADER_FIRST, &why);
    version_number = RQ_SQLITE_SAFE_NUMBER;
    assert_int_equal(rc, RQ_SQLITE_ALLOW_KNOWN_BUGS ? 0 : ERR_NOT_SUPPORTED);
    if (rc)
        assert_non_null(strstr(why.text, "-DRQ_SQLITE_ALLOW_KNOWN_BUGS=ON"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_both_orders_of_header_and_page_work),
        cmocka_unit_test(test_unknown_writes_are_refused),
        cmocka_unit_test(test_a_wrong_result_without_an_error_is_refused),
        cmocka_unit_test(test_a_version_with_a_known_bug_needs_the_override),
    };

    if (db_library_init(true) != 0)
        return 1;
    sqlite3_vfs *vfs = sqlite3_vfs_find(db_vfs_writer_name);
    real_vfs = *vfs;
    vfs->xOpen = filter_open;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
