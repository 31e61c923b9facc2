/* sqlite_file.h — places in a database file of SQLite (https://sqlite.org/fileformat2.html), for
 * the server and for librqlite. */
#ifndef RQ_WIRE_SQLITE_FILE_H
#define RQ_WIRE_SQLITE_FILE_H

#include <rq/util/endian.h>
#include <rq/wire/delta.h>

/* Offsets in the header (fileformat2.html §1.3). Its numbers are big-endian. */
enum {
    FILE_PAGE_SIZE_AT = 16,
    FILE_WRITE_VERSION_AT = 18, /* 1: rollback journal; 2: WAL */
    FILE_READ_VERSION_AT = 19,
    FILE_RESERVED_BYTES_AT = 20, /* at the end of each page */
    FILE_CHANGE_COUNTER_AT = 24,
    FILE_PAGE_COUNT_AT = 28,
    FILE_FREELIST_AT = 32, /* its first trunk page */
    FILE_FREELIST_COUNT_AT = 36,
    FILE_SCHEMA_COOKIE_AT = 40,
    FILE_SCHEMA_FORMAT_AT = 44,
    FILE_AUTO_VACUUM_AT = 52, /* 0: off */
    FILE_ENCODING_AT = 56,
    /* Reserved bytes, which SQLite ignores and VACUUM clears: the last and the oldest
     * SQLITE_VERSION_NUMBER that has written with librqlite or on a mount; 0: none. */
    FILE_LAST_PROGRAM_VERSION_AT = 76,
    FILE_PROGRAM_VERSION_AT = 80,
    FILE_SETTINGS_AT = 84,    /* also reserved; only in a backup: wire_settings_pack */
    FILE_INDEX_BUILD_AT = 88, /* the same: the build of SQLite that has computed the indexes */
    FILE_VALID_FOR_AT = 92,
    FILE_LIBRARY_VERSION_AT = 96,
    FILE_HEADER_BYTES = 100,
};
/* SQLite never uses the page that contains this byte (fileformat2.html §1.4). */
enum { FILE_LOCK_PAGE = 0x40000000 / WIRE_PAGE_BYTES + 1 };
/* Digits in the text of a real number, which can be the key of an index
 * (internals/databases.md, "Settings"). The option is SQLITE_DBCONFIG_FP_DIGITS. Only SQLite 3.52 to
 * 3.54 has it; others refuse it. */
enum { FILE_DIGITS_SHORT = 15, FILE_DIGITS_EXACT = 17, FILE_DIGITS_OPTION = 1023 };

/* Returns the default digits of this SQLITE_VERSION_NUMBER. */
static inline uint8_t file_digits_of(uint32_t version)
{
    return version < 3052000 ? FILE_DIGITS_SHORT : FILE_DIGITS_EXACT;
}

static inline void file_header_copy_programs(uint8_t *header, const uint8_t *from)
{
    memcpy(header + FILE_LAST_PROGRAM_VERSION_AT, from + FILE_LAST_PROGRAM_VERSION_AT, 4);
    memcpy(header + FILE_PROGRAM_VERSION_AT, from + FILE_PROGRAM_VERSION_AT, 4);
}

/* Programs get a header with their own journal mode and change counter, and with cookie_shift added
 * to the schema cookie. This gives such a header the values of `stored`, that of the cluster. */
static inline void file_header_restore(uint8_t *header, const uint8_t *stored,
                                       uint32_t cookie_shift)
{
    put_be32(header + FILE_SCHEMA_COOKIE_AT,
             get_be32(header + FILE_SCHEMA_COOKIE_AT) - cookie_shift);
    memcpy(header + FILE_WRITE_VERSION_AT, stored + FILE_WRITE_VERSION_AT, 2);
    memcpy(header + FILE_CHANGE_COUNTER_AT, stored + FILE_CHANGE_COUNTER_AT, 4);
    file_header_copy_programs(header, stored);
    memcpy(header + FILE_VALID_FOR_AT, stored + FILE_VALID_FOR_AT,
           FILE_HEADER_BYTES - FILE_VALID_FOR_AT);
}

/* Records that a program with this SQLITE_VERSION_NUMBER writes. */
static inline void file_header_note_program(uint8_t *header, uint32_t version)
{
    const uint32_t oldest = get_be32(header + FILE_PROGRAM_VERSION_AT);

    put_be32(header + FILE_LAST_PROGRAM_VERSION_AT, version);
    put_be32(header + FILE_PROGRAM_VERSION_AT, oldest && oldest < version ? oldest : version);
}

#endif
