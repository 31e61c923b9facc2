/* verify.h — reads the stored objects of one cluster back, and finds the moments that they
 * restore (use/backups.md, "Keep the private key off the nodes",
 * internals/backups.md, "Verification"). It never changes the store, and the cluster may upload and
 * remove objects meanwhile. Times are Unix times in milliseconds. */
#ifndef RQ_ARCHIVE_VERIFY_H
#define RQ_ARCHIVE_VERIFY_H

#include <rq/archive.h>

struct archive_finding {
    /* A warning is about a state that an interrupted upload or removal can also leave. */
    bool is_warning;
    bool concerns_newest;         /* an image that the newest manifest needs */
    struct archive_object object; /* of a missing one, only the ids, kind and indexes */
    struct err_text text;         /* it begins with the name of the object */
};

enum { ARCHIVE_PROBLEMS_MAX = 256, ARCHIVE_WARNINGS_MAX = 16 }; /* further ones are only counted */

/* Zeroed at first. archive_report_fini frees its arrays. */
struct archive_report {
    struct archive_range *ranges; /* at which all databases can be restored; ascending */
    struct archive_finding *findings;
    size_t range_count, finding_count;
    uint64_t problems, warnings;
    uint64_t objects, undecrypted; /* all; those of which only the stored bytes were checked */
    bool lacks_newest;             /* the newest moment that was uploaded cannot be restored */
};
void archive_report_fini(struct archive_report *r);
/* Writes members of an open object, with at most `max` ranges, problems and warnings each. Pure. */
void archive_report_write(const struct archive_report *r, size_t max, struct json_writer *w);
/* The reverse, for the zeroed report r. Its findings have only their texts. json: untrusted. Returns 0 or
 * ERR_NOMEM; call archive_report_fini in both cases. */
struct json_value;
int archive_report_read(struct archive_report *r, const struct json_value *json) MUST_USE;
/* Adds and counts a finding of the caller. Problems stay before warnings. Returns 0 or ERR_NOMEM. */
int archive_report_add(struct archive_report *r, const struct archive_finding *f) MUST_USE;

struct archive_verifier {
    /* Set by the caller; all borrowed. */
    struct archive_access *access;
    uint64_t cluster_id;
    uint64_t known_index; /* the archive is known to have reached it; 0: unknown */
    const char *node_dir; /* a node runs there, and keeps its reserve of disk space; or NULL */
    bool has_timestamps;  /* `timestamp` is set, so manifests outlast their segments */
    bool requires_key;    /* an intact object that cannot be decrypted is a problem */
    bool only_manifests;  /* other objects count as intact if they are listed */

    /* Zeroed at first. access->progress may read the two counts. */
    uint64_t objects_done, objects_total;
    struct archive_listing listing; /* of the last call */
    uint8_t *states;                /* private */
};
/* Replaces *out. A further call does not read the images and segments again that were intact. run()
 *   returns  0         also if there are problems
 *            ERR_BUSY  objects were replaced faster than they could be read
 *            errors of the store and of files. After any error *out is empty */
int archive_verify(struct archive_verifier *v, struct archive_report *out,
                   struct err_text *why) MUST_USE;
/* Frees the memory of v, so that the next call reads everything. */
void archive_verifier_reset(struct archive_verifier *v);

#endif
