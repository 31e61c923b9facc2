/* cluster_int.h — the parts of `rqlited cluster`. Each function reads and changes a cluster folder.
 * Arguments are borrowed, returned texts live as long as the folder is open, and a function that
 * returns int returns 0, or an error with `why`. */
#ifndef RQ_CLUSTER_INT_H
#define RQ_CLUSTER_INT_H

#include "cluster_folder.h"

#include <rq/daemon/flags.h>

#define LETTERS_AND_DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
/* Of the names of files, nodes and users, which need no quotes in a shell. */
#define NAME_CHARACTERS LETTERS_AND_DIGITS "._-"
#define PATH_CHARACTERS NAME_CHARACTERS "/+@"

/* Returns true if text has only these characters, is not empty, and does not look like an option. */
static inline bool cluster_text_is_of(const char *text, const char *characters)
{
    return text[0] != '\0' && text[0] != '-' && text[strspn(text, characters)] == '\0';
}

/* ---- keys and certificates (cluster_keys.c) -------------------------------------------------- */

/* Makes ca.pem valid for ten years from now. creates_key: adds ca.key, and keeps the other CAs of ca.pem. */
int cluster_ca_sign(struct cluster_folder *f, bool creates_key, struct err_text *why) MUST_USE;
struct cluster_certificate {
    const char *id;    /* of the node */
    const char *names; /* host names and IP addresses, separated by white space or commas */
    uint64_t days;
    int64_t expiry_s; /* is set; earlier than `days` if the CA ends then */
};
/* Writes node-ID.pem, and adds node-ID.key if it is missing. */
int cluster_certificate_sign(struct cluster_folder *f, struct cluster_certificate *c,
                             struct err_text *why) MUST_USE;
/* Adds jwt.key and jwt.pub. */
int cluster_token_keys_add(struct cluster_folder *f, struct err_text *why) MUST_USE;
/* Appends a JSON Web Token with these claims, a JSON object. */
int cluster_token_sign(struct cluster_folder *f, const char *claims, struct buf *out,
                       struct err_text *why) MUST_USE;
/* Adds backup.key and backup.pub. */
int cluster_backup_keys_add(struct cluster_folder *f, struct err_text *why) MUST_USE;

/* ---- users (cluster_users.c) ----------------------------------------------------------------- */

struct cluster_user {
    const char *name;
    const char *perms;    /* separated by commas */
    const char *database; /* the name or pattern for which they are; NULL: they are plain `perms` */
};
/* Adds users.json with the users that every cluster needs, and admin.password. */
int cluster_users_create(struct cluster_folder *f, struct err_text *why) MUST_USE;
/* Also adds NAME.password. */
int cluster_user_add(struct cluster_folder *f, const struct cluster_user *user,
                     struct err_text *why) MUST_USE;
int cluster_user_remove(struct cluster_folder *f, const char *name, struct err_text *why) MUST_USE;

/* ---- backups (cluster_backup.c) -------------------------------------------------------------- */

struct cluster_backup { /* a text that was not given is NULL */
    const char *place;  /* s3://BUCKET/PATH, or an absolute path */
    const char *endpoint, *region;
    bool copies_keys; /* from the environment */
};
/* Adds backup.json and its keys, if there is a place. */
int cluster_backup_add(struct cluster_folder *f, const struct cluster_backup *b,
                       struct err_text *why) MUST_USE;

/* ---- nodes (cluster_nodes.c) ----------------------------------------------------------------- */

enum { CLUSTER_NODES_MAX = 64, CLUSTER_WORDS_MAX = 256 };

struct cluster_node {
    const char *id;
    const char *http_addr, *raft_addr; /* as others reach it */
    unsigned http_port;
};
/* text: [ID=]HOST[:PORT] */
int cluster_node_parse(struct cluster_folder *f, struct slice text, struct cluster_node *out,
                       struct err_text *why) MUST_USE;
/* Adds node-ID.flags, with the line `more`, and a certificate unless it has one with its key. */
int cluster_node_add(struct cluster_folder *f, const struct cluster_node *node, const char *more,
                     uint64_t days, struct err_text *why) MUST_USE;
/* Returns an error if the two nodes cannot be in one cluster. */
int cluster_nodes_compare(const struct cluster_node *a, const struct cluster_node *b,
                          struct err_text *why) MUST_USE;
/* Lists the IDs of the files node-ID.flags on the disk, in alphabetical order; at least one. */
struct cluster_ids {
    size_t count;
    const char *at[CLUSTER_NODES_MAX];
};
int cluster_ids_list(struct cluster_folder *f, struct cluster_ids *out,
                     struct err_text *why) MUST_USE;

/* The command line of a node: the words of the files `flags` and node-ID.flags. */
struct cluster_command {
    int count;
    const char *words[CLUSTER_WORDS_MAX];
    struct flags flags;
};
int cluster_command_read(struct cluster_folder *f, const char *id, struct cluster_command *out,
                         struct err_text *why) MUST_USE;
/* Signs a certificate for the addresses in the node's flags, and for the file `names`. */
int cluster_node_certify(struct cluster_folder *f, const char *id, uint64_t days, int64_t *expiry_s,
                         struct err_text *why) MUST_USE;

/* ---- installation (cluster_script.c) --------------------------------------------------------- */

/* Appends the shell script that installs the node on its host. */
int cluster_script_write(struct cluster_folder *f, const char *id, struct buf *out,
                         struct err_text *why) MUST_USE;

#endif
