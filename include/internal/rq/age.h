/* age.h — encrypts and decrypts in the format age v1 with X25519 keys (internals/backups.md, "Encryption").
 *
 * A reader returns only bytes that it has authenticated, and refuses a truncated file when it is
 * opened. Memory use does not depend on the size of the file. All functions are for run() of a job,
 * one at a time for each writer or reader. */
#ifndef RQ_AGE_H
#define RQ_AGE_H

#include <rq/env.h>
#include <rq/util/buf.h>

#define AGE_MAGIC "age-encryption.org/v1\n" /* the first bytes of a file */

enum { AGE_KEY_BYTES = 32, AGE_KEYS_MAX = 16 };
enum age_key_kind {
    AGE_RECIPIENTS, /* public, "age1…" */
    AGE_IDENTITIES, /* secret, "AGE-SECRET-KEY-1…" */
};
struct age_keys {
    size_t count;
    uint8_t at[AGE_KEYS_MAX][AGE_KEY_BYTES];
};
/* Append a key as age-keygen writes it, and a line feed. Errors are in out->failed. */
void age_key_append(const uint8_t key[AGE_KEY_BYTES], enum age_key_kind kind, struct buf *out);
/* Parse a text with one key on each line, and at least one key. Empty lines, comments ('#') and
 * identities other than X25519 are ignored. Returns 0, or ERR_INVALID; `why` quotes no key. */
int age_keys_parse(struct slice text, enum age_key_kind kind, struct age_keys *out,
                   struct err_text *why) MUST_USE;
/* Returns a hash of the recipients that does not depend on their order; 0: there are none. It is
 * stored with objects, because the header of a file does not show its recipients. Any thread. */
uint32_t age_keys_tag(const struct age_keys *recipients);

/* Returns true if one of the identities can decrypt what is encrypted for the recipients. */
bool age_keys_match(const struct age_keys *identities, const struct age_keys *recipients);

struct age_random {
    uint64_t (*next)(struct env *e); /* env_random_u64, except where a test has no env */
    struct env *env;
};
static inline struct age_random age_random_of(struct env *e)
{
    return (struct age_random){env_random_u64, e};
}

struct age_writer;
/* Begin a file that each of the recipients can decrypt, and append its header to `file`. Returns 0,
 * ERR_NOMEM, file->failed, or ERR_INVALID if OpenSSL refuses a key or an algorithm. */
int age_writer_open(struct age_random random, const struct age_keys *recipients, struct buf *file,
                    struct age_writer **out) MUST_USE;
/* Encrypt bytes, and append the output to `file`. Up to 64 KiB wait for the next call. No call may
 * follow `last` or an error. Errors as above. */
int age_write(struct age_writer *w, struct slice bytes, bool last, struct buf *file) MUST_USE;
void age_writer_close(struct age_writer *w); /* may be NULL */

struct age_reader;
struct age_source { /* borrowed until age_reader_close */
    struct env_file *file;
    struct slice bytes; /* if file is NULL */
};
/* Verify the header and the end of a file.
 *   returns  0
 *            ERR_INVALID  it is not in this format      (these three with `why`)
 *            ERR_DENIED   none of the identities can decrypt it
 *            ERR_CORRUPT  it is damaged or truncated
 *            ERR_NOMEM, or an error of the file */
int age_reader_open(struct age_source source, const struct age_keys *identities,
                    struct age_reader **out, struct err_text *why) MUST_USE;
/* As env_file_read, for the plaintext. ERR_CORRUPT, with `why`: this range is damaged. */
int age_read(struct age_reader *r, void *dst, size_t len, uint64_t offset, size_t *got,
             struct err_text *why) MUST_USE;
void age_reader_close(struct age_reader *r); /* may be NULL */

#endif
