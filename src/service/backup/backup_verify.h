/* backup_verify.h — the leader verifies the stored backup in each verify_interval, and has the uploader
 * replace what is missing or damaged (reference/backups.md, "Verification"). LOOP thread. */
#ifndef RQ_BACKUP_VERIFY_H
#define RQ_BACKUP_VERIFY_H

#include <rq/api.h>
#include <rq/backup/export_check.h>
#include <rq/health.h>

struct backup_verify;
struct backup_verify_config { /* all borrowed */
    struct env *env;
    struct node *node; /* until backup_verify_stop */
    struct archive *archive;
    const char *path, *dir; /* configuration file; data directory */
    const struct objstore_config *settings;
    /* Upload the export again, soon. Only called if the settings have one. */
    void (*export_replace)(void *ctx, const struct export_defect *defect);
    void *ctx;
};

/* A verification is one job in the READ lane. Returns NULL without memory. */
struct backup_verify *backup_verify_start(const struct backup_verify_config *config);
/* stopped() is called once, in a later turn. */
void backup_verify_stop(struct backup_verify *v, void (*stopped)(void *ctx), void *ctx);
void backup_verify_destroy(struct backup_verify *v); /* after stopped(); v may be NULL */

/* The uploader has listed the store in a new term; it has brought the export up to date. Neither may be
 * called after backup_verify_stop. */
void backup_verify_on_listing(struct backup_verify *v);
void backup_verify_on_export(struct backup_verify *v);

/* Writes `restorable_index`, `restorable_time` and `verification` into the open object. */
void backup_verify_status(const struct backup_verify *v, struct json_writer *w);
/* Raises the conditions that follow from the verifications. */
void backup_verify_health(const struct backup_verify *v, struct health *h);
struct api_verification backup_verify_counters(const struct backup_verify *v);

#endif
