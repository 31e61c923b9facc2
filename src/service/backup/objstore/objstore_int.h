/* objstore_int.h — private functions of the objstore module. A file calls only files below it:
 *
 *   objstore.c objstore_archive.c                      public functions
 *   objstore_prefetch.c                                small objects, several at a time
 *   objstore_marks.c objstore_versions.c               for S3: lost metadata; a bucket as of a time
 *   objstore_s3.c objstore_gcs.c objstore_dir.c        the three kinds of stores
 *   objstore_s3_response.c                             errors and listings of S3
 *   objstore_keys.c                                    keys for S3, found as AWS programs do
 *   objstore_profile.c                                 the settings that AWS programs share
 *   objstore_http.c                                    one request
 *   objstore_download.c objstore_progress.c            its body as a file
 *   objstore_sign.c objstore_text.c objstore_xml.c     pure: signatures, times, XML */
#ifndef RQ_OBJSTORE_INT_H
#define RQ_OBJSTORE_INT_H

#include <rq/config.h>
#include <rq/env_fetch.h>
#include <rq/http.h>
#include <rq/json/fields.h>
#include <rq/json/value.h>
#include <rq/objstore.h>
#include <rq/util/mem.h>

/* ---- texts ----------------------------------------------------------------------------------- */

enum { OBJSTORE_CONFIG_MAX = 1024 * 1024 };
enum {
    OBJSTORE_ANSWER_MAX = 4 * 1024 * 1024
}; /* a list of 500 keys, each of 1,024 escaped bytes */

/* RFC 9110 §15 */
enum {
    STATUS_OK = 200,
    STATUS_CREATED = 201,
    STATUS_NO_CONTENT = 204,
    STATUS_PARTIAL_CONTENT = 206,
    STATUS_RESUME_INCOMPLETE = 308, /* its meaning in Google Cloud Storage */
    STATUS_BAD_REQUEST = 400,
    STATUS_UNAUTHORIZED = 401,
    STATUS_FORBIDDEN = 403,
    STATUS_NOT_FOUND = 404,
    STATUS_REQUEST_TIMEOUT = 408,
    STATUS_CONFLICT = 409,
    STATUS_PRECONDITION_FAILED = 412,
    STATUS_BAD_RANGE = 416,
    STATUS_TOO_MANY = 429,
    STATUS_SERVER_ERROR = 500,
    STATUS_NOT_IMPLEMENTED = 501,
    STATUS_INSUFFICIENT_STORAGE = 507, /* RFC 4918 §11.5 */
};

/* Call visit() at the end of each element, with its text, which is empty if it has child elements. Entities are
 * decoded; the texts are borrowed for the call. Returns false if the document is not well-formed, has
 * a DOCTYPE, or memory is short; visit() may have been called before. */
bool objstore_xml_all(struct slice xml,
                      void (*visit)(void *ctx, const char *name, struct slice text), void *ctx);
/* The same for the elements with this name. */
bool objstore_xml_each(struct slice xml, const char *name,
                       void (*visit)(void *ctx, struct slice text), void *ctx);
/* Returns the text of the first such element, in memory of the arena; "": there is none. */
const char *objstore_xml(struct slice xml, const char *name, struct arena *a);
/* "20130524T000000Z" */
enum { OBJSTORE_TIME_MAX = 24 };
void objstore_time_text(int64_t wall_ns, char out[OBJSTORE_TIME_MAX]);
/* "2013-05-24T00:00:00Z" to Unix seconds; 0: not such a time. */
int64_t objstore_time_parse(struct slice text);
/* name with the time before its last element (reference/backups.md, "The export"):
 * "a/20130524000000_b". wall_ns 0:
 * name. */
void objstore_stamp(struct buf *out, const char *name, int64_t wall_ns);
/* "crc32c=" and the four bytes, big-endian, in base64, as in Google's header X-Goog-Hash. */
#define OBJSTORE_CHECKSUM_PREFIX "crc32c="
struct objstore_checksum {
    char text[sizeof(OBJSTORE_CHECKSUM_PREFIX) + 8]; /* "": none */
};
struct objstore_checksum objstore_checksum_of(uint32_t sum);
/* Returns true if c is that of the CRC32C `sum`, or if it is empty. */
bool objstore_checksum_allows(const struct objstore_checksum *c, uint32_t sum);
/* Sets *out to the address of a server, in a: with https:// unless it has a scheme, and without a '/' at
 * its end. Returns 0, or an error with `why`. */
int objstore_endpoint_parse(const char *given, struct arena *a, const char **out,
                            struct err_text *why) MUST_USE;

/* ---- signature version 4 --------------------------------------------------------------------- */

enum { OBJSTORE_HASH_HEX = 65 }; /* SHA-256 in hexadecimal, and a NUL */

struct objstore_keys { /* "" where there is none */
    const char *id, *secret, *token;
};
struct objstore_signed {
    const char *method;
    struct slice path, query; /* percent-encoded; query: sorted by name, each name with '=' */
    const struct env_fetch_header *headers; /* names in lower case, sorted */
    size_t header_count;
    const char *payload_hash; /* hexadecimal */
    const char *time;         /* objstore_time_text */
    const char *region, *service;
};
/* Append the value of the header Authorization. 0, or out->failed, ERR_NOMEM. */
int objstore_sign(const struct objstore_signed *r, const struct objstore_keys *keys,
                  struct buf *out) MUST_USE;
void objstore_hash(struct slice bytes, char hex[OBJSTORE_HASH_HEX]);
/* Hashes of a part of a file: SHA-256, and the value of Content-MD5 (RFC 1864). 0, ERR_IO. run() */
enum { OBJSTORE_MD5_TEXT = 25 };
int objstore_hash_file(struct env_file *f, uint64_t offset, uint64_t len,
                       char hex[OBJSTORE_HASH_HEX], char md5[OBJSTORE_MD5_TEXT]) MUST_USE;

/* ---- one HTTP request ------------------------------------------------------------------------ */

struct objstore_limits {
    struct env *env;
    const atomic_bool *cancel;
    uint64_t deadline_ns; /* of env_now_ns; 0: none */
    uint64_t timeout_ns;  /* not 0: progress moves the deadline this far into the future */
    atomic_uint *stalls;  /* see objstore_count_stalls; may be NULL */
};
static inline void objstore_limits_renew(struct objstore_limits *l)
{
    if (l->timeout_ns != 0)
        l->deadline_ns = env_now_ns(l->env) + l->timeout_ns;
}

struct objstore_pace {
    uint64_t bytes_per_s; /* 0: no limit */
    uint64_t due_ns;      /* when the bytes so far would have arrived at that speed */
};

struct objstore_download { /* zeroed at first, except for file, path and limits */
    struct env_file *file;
    const char *path; /* of the file; NULL: free space is not checked */
    struct objstore_limits limits;
    uint64_t bytes, total; /* in the file; of the object, or 0 if that is unknown */
    uint64_t most;         /* bytes after the best attempt; only more than that is progress */
    uint64_t room;         /* a larger object is refused with ERR_NOSPC; 0: unknown */
    uint64_t progress_ns;
    struct objstore_pace *pace; /* NULL: no limit */
    uint32_t sum, name_sum;     /* CRC32C of `bytes`; of store and name */
    char etag[OBJSTORE_VERSION_MAX], range[32];
    struct objstore_checksum checksum; /* of the whole object, according to the store */
    bool accepted;                     /* the body of the current response goes to the file */
    bool lacks_length;                 /* the response does not say how long the object is */
};

enum { OBJSTORE_HEADERS_MAX = 16, OBJSTORE_REGION_MAX = 64 };
struct objstore_exchange {
    const char *method;
    const char *url;
    struct env_fetch_header headers[OBJSTORE_HEADERS_MAX];
    size_t header_count;
    struct env_fetch_body body;
    uint64_t parts_done;         /* of the upload that this request continues */
    uint64_t work_ms;            /* the server may be silent for so much longer than usual */
    const char *checksum_header; /* the response may have the checksum of the object in it */
    /* response */
    long status;
    bool may_succeed_later; /* the failure is temporary, although its status does not show that */
    /* At most OBJSTORE_ANSWER_MAX bytes; the caller calls buf_init and buf_fini. */
    struct buf answer;
    struct objstore_download *download; /* gets the object; NULL: it is stored in `answer` */
    struct buf *location;               /* receives that header; may be NULL */
    char content_range[80], range[48];
    char etag[OBJSTORE_VERSION_MAX];
    char length[24];           /* Content-Length */
    struct objstore_mark mark; /* x-amz-meta-x-rqlite-auto-backup-id, …-cluster */
    struct objstore_checksum checksum;
    char region[OBJSTORE_REGION_MAX]; /* x-amz-bucket-region */
};
/* The strings are borrowed. */
void objstore_header_add(struct objstore_exchange *x, const char *name, const char *value);
/* Returns the request of x with the usual limits, but without a place for the body of the response.
 * It borrows x, and its ctx is x, which gets the headers of the response. */
struct env_fetch objstore_request_of(struct objstore_exchange *x, const struct objstore_limits *l);
/* Send once. Returns 0: there is a response with any status; otherwise an error with `why`. */
int objstore_http(struct objstore_exchange *x, const struct objstore_limits *l,
                  struct err_text *why) MUST_USE;

/* Returns true for a temporary failure of the network (rc) or of the server (status). */
bool objstore_http_is_passing(int rc, long status);
/* Returns the error for a response that is no success: ERR_BUSY if the failure is temporary, ERR_NOT_FOUND,
 * ERR_DENIED, or ERR_PROTOCOL. Callers do without a listing after the last three. */
int objstore_http_error(const struct objstore_exchange *x);
/* Wait in a job. false: the time is up, or the work was canceled. */
bool objstore_pause(uint64_t ms, const struct objstore_limits *l);
uint64_t objstore_attempts(const struct objstore_exchange *x);
/* Send until the result is not a temporary failure of the network or the server, at most
 * objstore_attempts() times; a download that has begun, until its deadline. once: one attempt; it
 * calls objstore_http. Returns the last result of once. */
int objstore_http_repeat(int (*once)(void *ctx), void *ctx, struct objstore_exchange *x,
                         const struct objstore_limits *l) MUST_USE;

/* ---- downloads; all run() -------------------------------------------------------------------- */

/* Replace the content of d->file by an object, or complete a saved part of it. The results are those of
 * objstore_get. */
int objstore_download_run(struct objstore *s, const char *name, struct objstore_download *d,
                          struct err_text *why) MUST_USE;
int objstore_download_write(struct objstore_download *d, struct slice bytes) MUST_USE;
/* Record the progress in the file, for a later process. */
int objstore_download_save(struct objstore_download *d) MUST_USE;
/* Before each attempt. Returns the value of its header Range; NULL: none. d may be NULL. */
const char *objstore_download_range(struct objstore_download *d);
/* For objstore_http: a part of the response, and its end, which sets *status to 200 if the file is
 * complete. ERR_UNREACHABLE: another attempt is needed. */
int objstore_download_receive(void *exchange, int status, struct slice bytes) MUST_USE;
int objstore_download_end(struct objstore_exchange *x, int *status, struct err_text *why) MUST_USE;

/* ---- settings and keys of AWS; all run() ----------------------------------------------------- */

struct objstore_profile {
    struct env *env;
    const char *name;
    struct arena arena;               /* for the files and for all returned texts */
    struct slice credentials, config; /* the shared files; empty if they do not exist */
    int rc; /* not 0: values may be missing, because a file is unreadable or lacks the profile */
    struct err_text why;
};
void objstore_profile_init(struct objstore_profile *p, struct env *e);
void objstore_profile_fini(struct objstore_profile *p);
/* Returns the value of the variable, which may be NULL, else that of the key in the profile, else "". */
const char *objstore_profile_value(struct objstore_profile *p, const char *variable,
                                   const char *key);
/* Returns p->rc, with `why`. Call it before a missing value leads to another server or account. */
int objstore_profile_check(const struct objstore_profile *p, struct err_text *why) MUST_USE;
enum objstore_service { OBJSTORE_SERVICE_S3, OBJSTORE_SERVICE_STS };
/* Gets the address that the variables or the profile give for a service; "": none. */
int objstore_profile_endpoint(struct objstore_profile *p, enum objstore_service service,
                              const char **url, struct err_text *why) MUST_USE;
/* Appends the address of Amazon's own service. */
void objstore_profile_amazon_url(struct objstore_profile *p, enum objstore_service service,
                                 const char *region, struct buf *out);

struct objstore_key_cache { /* zeroed at first */
    struct arena arena;     /* memory for the keys */
    struct objstore_keys keys;
    /* Unix times: until which the keys are valid, and from which new ones are looked for. */
    int64_t expires_s, renew_s;
};
/* Makes c->keys valid keys. region: for the token service. 0; ERR_NOT_FOUND: there are none. */
int objstore_keys_find(struct objstore_key_cache *c, const char *region,
                       const struct objstore_limits *l, struct err_text *why) MUST_USE;

/* id and cluster of a JSON object that has them below these keys. The mark is empty if there is no
 * id. */
struct objstore_mark objstore_mark_read(struct json_fields *f, const struct json_value *object,
                                        const char *id_key, const char *cluster_key);

/* ---- kinds of stores ------------------------------------------------------------------------- */

#define OBJSTORE_ARCHIVE_FOLDER ".archive/" /* follows the name of the backup */

struct objstore_put {
    const char *name;
    bool archive; /* an object of the log archive, not the backup */
    struct env_file *file;
    uint64_t bytes;
    uint32_t sum; /* CRC32C of those bytes; see objstore_put_sum */
    const struct objstore_mark *mark;
    /* NULL: no condition. If the object is different, put() returns ERR_STALE, or ERR_NOT_SUPPORTED
     * if the server refuses conditions. With objstore.unconditional only the client compares. */
    const struct objstore_found *expected;
};
/* Sets p->sum, unless the store is a directory, which does not use it. run() */
int objstore_put_sum(const struct objstore *s, struct objstore_put *p,
                     const struct objstore_limits *l, struct err_text *why) MUST_USE;
static inline bool objstore_is_unchanged(const struct objstore_found *a,
                                         const struct objstore_found *b)
{
    return a->exists == b->exists && strcmp(a->version, b->version) == 0;
}
/* The objects directly in a folder whose full names begin with `prefix`. A store may leave out those before
 * `first`, which may be empty. */
struct objstore_selection {
    const char *folder; /* empty, or ends with '/' */
    const char *prefix, *first;
};
struct objstore_kind {
    const char *type;              /* in the configuration */
    const struct config_key *keys; /* of `sub`, which is checked before open() */
    int (*open)(struct objstore *s, const struct json_value *sub, enum objstore_use use,
                struct err_text *why);
    int (*put)(struct objstore *s, const struct objstore_put *p, const struct objstore_limits *l,
               struct err_text *why);
    /* Fills the zeroed *out, except for its fingerprint. */
    int (*stat)(struct objstore *s, const char *name, struct objstore_found *out,
                const struct objstore_limits *l, struct err_text *why);
    int (*get)(struct objstore *s, const char *name, struct objstore_download *d,
               struct err_text *why);
    /* Sets the URL and the headers of x for a GET, with texts in a. NULL: the store has no server. */
    int (*get_prepare)(struct objstore *s, const char *name, struct objstore_exchange *x,
                       struct arena *a, const struct objstore_limits *l, struct err_text *why);
    int (*remove)(struct objstore *s, const char *name, const struct objstore_limits *l,
                  struct err_text *why);
    /* Visit one page of names. They may include the folder, and others than the selected ones.
     * token: empty for the first page; replaced by that of the next one, empty after the last. */
    int (*list)(struct objstore *s, struct objstore_selection selection, struct buf *token,
                struct objstore_visitor v, const struct objstore_limits *l, struct err_text *why);
};
extern const struct objstore_kind objstore_s3, objstore_gcs, objstore_dir;

/* Gives an error with the status 200 a status that fits, and sets x->may_succeed_later. x->answer must not
 * be a part of an object. Pure. */
void objstore_s3_status_correct(struct objstore_exchange *x);
/* Returns the error for a response that is no success. `why` gets the code and message of the server. Pure. */
int objstore_s3_refusal(const struct objstore *s, const char *key,
                        const struct objstore_exchange *x, bool has_condition,
                        struct err_text *why) MUST_USE;
/* Reads a response to ListObjectsV2, as objstore_kind.list does. ERR_EOF: it is incomplete; ERR_PROTOCOL: it
 * is no list. Pure. */
int objstore_s3_page_read(struct slice xml, struct buf *token, struct objstore_visitor v,
                          struct err_text *why) MUST_USE;
/* Compute the CRC32C of an object of this size, by downloading it. run() */
int objstore_s3_sum(struct objstore *s, const char *name, uint64_t bytes, uint32_t *sum,
                    const struct objstore_limits *l, struct err_text *why) MUST_USE;
/* Write a new object with a false condition, and remove it again. Returns 0: the server ignores
 * conditions; ERR_STALE: it checks them; ERR_NOT_SUPPORTED: it refuses them; other errors. run() */
int objstore_s3_put_falsely(struct objstore *s, const char *name, const struct objstore_limits *l,
                            struct err_text *why) MUST_USE;
/* Get one page of ListObjectVersions as XML, which replaces the content of out. Empty markers: the first
 * page. run() */
struct objstore_versions_query {
    const char *prefix, *key_marker, *version_marker;
    bool omits_subfolders;
};
int objstore_s3_versions(struct objstore *s, const struct objstore_versions_query *q,
                         struct buf *out, const struct objstore_limits *l,
                         struct err_text *why) MUST_USE;
/* objstore_write_test for this kind of store, with the same results: a full disk is no error. run() */
int objstore_dir_write_test(struct objstore *s, struct err_text *why) MUST_USE;
/* Copy a file, and continue the CRC32C in *sum. Both to and sum may be NULL. run() */
int objstore_file_copy(struct env_file *from, uint64_t bytes, struct env_file *to, uint32_t *sum,
                       const struct objstore_limits *l) MUST_USE;

/* ---- copies of the marks of backups in S3; all run() ------------------------------------------
 */

enum { OBJSTORE_MARKS_NAME_MAX = 2 * OBJSTORE_DESTINATION_MAX };
enum { OBJSTORE_MARKS_BYTES_MAX = 2 * 1024 * 1024 }; /* of all listed marks in memory */
/* Returns out: the full name of an object in the folder of the marks. */
const char *objstore_marks_name(const struct objstore *s, const char *name,
                                char out[OBJSTORE_MARKS_NAME_MAX]);
/* Before an upload: store its mark. old: receives the marks that the upload makes obsolete. */
int objstore_marks_add(struct objstore *s, const struct objstore_put *p, struct buf *old,
                       const struct objstore_limits *l, struct err_text *why) MUST_USE;
/* After the upload. What cannot be removed stays until the next one. */
void objstore_marks_remove(struct objstore *s, struct slice old, const struct objstore_limits *l);
/* Fill backup->mark if a stored mark matches the content of the backup. */
int objstore_marks_find(struct objstore *s, struct objstore_found *backup,
                        const struct objstore_limits *l, struct err_text *why) MUST_USE;

/* ---- a bucket as of a time; all run() -------------------------------------------------------- */

struct objstore_version {
    char *key; /* one allocation, which also has the id */
    const char *id;
    int64_t ms;
    uint64_t position; /* in the list of the server */
    bool is_delete_marker;
};
struct objstore_versions { /* zeros: the present objects are used */
    bool is_used;
    struct objstore_version *at; /* one for each object, sorted by key */
    size_t count, cap;
};
/* These two have the errors of objstore_archive_as_of and objstore_archive_has_versions. */
int objstore_versions_read(struct objstore *s, const char *folder, int64_t ms,
                           const struct objstore_limits *l, struct err_text *why) MUST_USE;
int objstore_versions_exist(struct objstore *s, const char *folder, bool *exist,
                            const struct objstore_limits *l, struct err_text *why) MUST_USE;
void objstore_versions_list(const struct objstore_versions *all, const char *folder,
                            struct objstore_visitor v);
/* Returns the id of the version that the object had; "" if it is not among them. */
const char *objstore_versions_id(const struct objstore_versions *all, const char *name);
void objstore_versions_fini(struct objstore_versions *all);

/* ---- small objects in memory; all run() ------------------------------------------------------ */

struct objstore_prefetched {
    char *name; /* full; NULL: the slot is free */
    bool is_complete;
    struct buf content;
};
bool objstore_may_prefetch(const struct objstore *s);
/* Drops the objects in memory, and downloads these, whose names are full. */
void objstore_prefetch(struct objstore *s, const char *const *names, size_t count,
                       const atomic_bool *cancel);
int objstore_prefetched_find(const struct objstore *s, const char *name); /* its slot; -1: none */
/* If the object is in memory: replaces the content of the file by it, and returns true. The slot is free
 * afterwards. */
bool objstore_prefetched_take(struct objstore *s, const char *name, struct env_file *into);
void objstore_prefetched_drop(struct objstore *s);

/* objstore_open for the text of a configuration file; why is only the reason. run() */
int objstore_parse(struct env *e, struct slice text, enum objstore_use use,
                   struct objstore_config *config, struct objstore **out,
                   struct err_text *why) MUST_USE;

struct objstore {
    const char *stamp; /* in name: a time that the folder of the archive lacks; NULL: none */
    struct env *env;
    const struct objstore_kind *kind;
    struct arena arena; /* texts of the configuration */
    const char *name;   /* of the backup */
    char destination[OBJSTORE_DESTINATION_MAX];
    const char *config_path; /* NULL: it has no file */
    /* After a refusal: takes the keys of the store that this file has now. May be NULL. */
    void (*credentials_renew)(struct objstore *s);
    struct objstore_prefetched prefetched[OBJSTORE_PREFETCH_MAX];
    uint64_t part_bytes;       /* a larger object is sent to a server in parts */
    struct objstore_pace pace; /* of downloads */
    uint64_t list_timeout_ns;  /* for each page; 0: only the limits of each request */
    atomic_uint *stalls;       /* for objstore_limits */
    bool conditions_tested;
    bool unconditional; /* the server has refused a condition that was met */
    struct {            /* as configured */
        const char *id, *secret, *region, *bucket, *path, *endpoint;
        const char *encryption, *kms_key; /* on the server; NULL or "": the bucket's default */
        bool path_style;
        struct objstore_key_cache keys;
        struct objstore_found summed; /* the last object whose checksum was computed */
        uint32_t sum;
        bool marks_warned;
        struct objstore_versions versions;
    } s3;
    struct {
        const char *bucket, *name, *endpoint, *email, *private_key, *token_url;
        const char *kms_key;   /* NULL or "": the bucket's default */
        char *token;           /* "Bearer …"; NULL: none yet */
        int64_t token_until_s; /* Unix time at which it expires */
    } gcs;
    struct {
        const char *dir, *name;
        struct env_file_facts summed; /* the last file whose checksum was computed */
        uint32_t sum;
        bool writes; /* opened for OBJSTORE_BACKUP or OBJSTORE_LIST */
        /* It could not be created at the start. A directory that vanishes later is not created
         * again, because its disk may have been unmounted. */
        bool needs_creation;
        bool has_archive; /* its folder was created; it is created again only if the directory
                             exists */
    } dir;
};

#endif
