/* settings.h — the settings of a database (internals/databases.md, "Settings"). They are replicated
 * beside its pages, and stored in the header of each backup file. Pure: any thread. */
#ifndef RQ_WIRE_SETTINGS_H
#define RQ_WIRE_SETTINGS_H

#include <rq/util/buf.h>
#include <rq/util/err.h>

#define WIRE_SETTINGS_PRAGMA "rqlite_settings"

enum wire_switch { WIRE_SWITCH_OFF = 1, WIRE_SWITCH_ON, WIRE_SWITCH_AUTO };

struct wire_settings {    /* a field that is 0 is not given */
    uint8_t foreign_keys; /* enum wire_switch. AUTO: as the flag -fk */
    uint8_t real_digits;  /* FILE_DIGITS_SHORT or FILE_DIGITS_EXACT (rq/wire/sqlite_file.h) */
    uint8_t maintenance;  /* enum wire_switch. AUTO: on until a program writes pages */
    bool digits_decided;  /* by a client or the first program: no program changes them any more */
    /* enum wire_switch. AUTO, which is stored as 0: as the flag -tx-concurrent. */
    uint8_t concurrent_transactions;
};

/* Returns the stored form; 0 if no field is given. */
uint32_t wire_settings_pack(struct wire_settings s);
/* packed: untrusted. If it is invalid, no field of the result is given. */
struct wire_settings wire_settings_unpack(uint64_t packed);
bool wire_settings_are_valid(uint64_t packed);
/* Returns base with the fields that `change` gives. */
struct wire_settings wire_settings_merge(struct wire_settings base, struct wire_settings change);

/* Sets one field from text. Returns 0, or ERR_INVALID with a text for the client. */
int wire_settings_set(struct wire_settings *s, struct slice name, struct slice value,
                      struct err_text *why) MUST_USE;
/* The same for "NAME=VALUE, NAME=VALUE", the value of the PRAGMA. */
int wire_settings_parse(struct wire_settings *s, struct slice text, struct err_text *why) MUST_USE;
/* Appends the PRAGMA that sets the given fields, at least one. Errors are stored in out->failed. */
void wire_settings_pragma_put(struct buf *out, struct wire_settings s);

#endif
