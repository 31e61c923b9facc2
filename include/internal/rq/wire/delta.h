/* delta.h — the log entry for writes that the leader has executed: the bytes of pages that changed
 * (internals/replication.md, "Why the log carries pages"). Pure: any thread.
 *
 * It is a command of kind WIRE_CMD_DELTA (rq/wire.h) with this body:
 *
 *   | flags | page bytes | pages … | state bytes | state | event bytes | events | commands … |
 *     u8      u32                    u32                   u32
 *                                  └── only with flag LAST ─────────────────────────────────┘
 *   page:     u8 file + 16 * number of neighbors, u32 number, u32 crc32c of the resulting page,
 *             u16 edit bytes, u32 number of each neighbor, edits
 *   edit:     u16 offset, u16 length, the bytes; or u16 offset, u16 length + 0x8000, u16 offset of
 *             the bytes in the base
 *   command:  u16 user bytes, user, u16 text bytes, text
 *
 * A large transaction is a series of entries: the first has flag FIRST, the last has flag LAST. A
 * page occurs once in a series. Its edits change its content before the series, or zeros if the
 * file was shorter. Its base is that content, followed by that of its neighbors: other pages of the
 * file, also as they were before the series. */
#ifndef RQ_WIRE_DELTA_H
#define RQ_WIRE_DELTA_H

#include <rq/wire.h>

enum { WIRE_PAGE_BYTES = 4096, WIRE_DELTA_FILES = 2, WIRE_COMMAND_TEXT_MAX = 1024 };
enum { WIRE_COMMANDS_MAX = 64 }; /* that a leader writes into one entry */
enum { WIRE_NEIGHBORS_MAX = 2, WIRE_BASE_BYTES = (1 + WIRE_NEIGHBORS_MAX) * WIRE_PAGE_BYTES };
enum { /* flags */
       WIRE_DELTA_FIRST = 1,
       WIRE_DELTA_LAST = 2,
       WIRE_DELTA_CAPTURED = 4, /* with LAST: the leader captures row changes */
       /* With FIRST and LAST, without pages: the preceding chunks of a load are the new main file. */
       WIRE_DELTA_FILE = 8,
       WIRE_DELTA_OF_PROGRAM = 16, /* a program has committed these pages */
};

struct wire_page {
    uint8_t file;    /* below WIRE_DELTA_FILES */
    uint32_t number; /* from 1 */
    uint32_t crc;    /* of the page after the edits */
    uint32_t neighbors[WIRE_NEIGHBORS_MAX];
    uint8_t neighbor_count;
    struct slice edits; /* borrowed; set by wire_delta_next_page */
};
/* All slices are borrowed. Without flag LAST only `pages` has bytes. */
struct wire_delta {
    uint8_t flags;
    struct slice pages;    /* read it with wire_delta_next_page */
    struct slice state;    /* replicated state after the transaction; src/storage/db defines it */
    struct slice events;   /* changed rows: JSON objects with commas between them, in one line */
    struct slice commands; /* who sent which SQL; read it with wire_delta_next_command */
};

/* Builder. Call order, on an empty buffer: begin, any number of pages, finish, wire_cmd_seal.
 * Errors are stored in b->failed. */
void wire_delta_begin(struct buf *b);
/* Append the edits that turn the base `old` into the page `now`. old NULL: a new page without
 * neighbors. Returns false if the page has not changed: then nothing was appended. */
bool wire_delta_page(struct buf *b, const struct wire_page *p, const uint8_t *old,
                     const uint8_t *now);
/* d: copied; d->pages is not used. Returns 0, ERR_TOO_BIG or ERR_NOMEM. */
int wire_delta_finish(struct buf *b, const struct wire_delta *d) MUST_USE;
/* Append to a buffer for wire_delta.commands. A longer text than WIRE_COMMAND_TEXT_MAX is cut. */
void wire_delta_command(struct buf *commands, struct slice user, struct slice sql);

/* Reader. c: of kind WIRE_CMD_DELTA, accepted by wire_cmd_open, so no later call can fail. */
void wire_delta_open(const struct wire_cmd *c, struct wire_delta *out);
/* Both remove the first element, and return false if there is none. */
bool wire_delta_next_page(struct slice *pages, struct wire_page *out);
bool wire_delta_next_command(struct slice *commands, struct slice *user, struct slice *sql);
/* Returns true if wire_page_apply may be called for p. */
bool wire_page_edits_are_valid(const struct wire_page *p) MUST_USE;
/* Write the edited page to `now`. old: its base, not overlapping. The caller compares the
 * checksum. */
void wire_page_apply(const struct wire_page *p, const uint8_t *old, uint8_t *now);

#endif
