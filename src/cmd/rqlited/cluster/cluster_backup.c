/* cluster_backup.c — writes backup.json, the file of -auto-backup (reference/backups.md, "Keys"). */
#include "cluster_int.h"

#include <rq/util/text.h>

/* Appends a member of `sub`. A node would replace $NAME in the text of the file, so $ is escaped. */
static void member_append(struct buf *out, const char *key, const char *value)
{
    if (!value)
        return;
    (void)buf_printf(out, ",\n    \"%s\": \"", key);
    for (const unsigned char *c = (const unsigned char *)value; *c; c++) {
        if (*c < ' ' || strchr("\"\\$", *c))
            (void)buf_printf(out, "\\u%04x", *c);
        else
            (void)buf_append_byte(out, *c);
    }
    (void)buf_append_byte(out, '"');
}

static int s3_keys_append(struct env *e, struct buf *out, struct err_text *why)
{
    const char *id = text_or(env_variable(e, "AWS_ACCESS_KEY_ID"), NULL);
    const char *secret = text_or(env_variable(e, "AWS_SECRET_ACCESS_KEY"), NULL);

    if (!id || !secret)
        return err_set(why, ERR_INVALID,
                       "-s3-copy-keys needs the variables AWS_ACCESS_KEY_ID and "
                       "AWS_SECRET_ACCESS_KEY");
    if (text_or(env_variable(e, "AWS_SESSION_TOKEN"), NULL))
        return err_set(why, ERR_INVALID,
                       "AWS_SESSION_TOKEN is set, so these keys will expire: use the keys of an "
                       "account for the backup, or omit -s3-copy-keys and give the hosts a role");
    member_append(out, "access_key_id", id);
    member_append(out, "secret_access_key", secret);
    return 0;
}

/* rest: BUCKET/PATH */
static int s3_append(struct cluster_folder *f, const struct cluster_backup *b, struct slice rest,
                     struct buf *out, struct err_text *why)
{
    const struct slice part = text_cut(&rest, '/');
    const char *bucket = cluster_folder_text(f, "%.*s", (int)part.len, (const char *)part.data);

    while (rest.len > 0 && rest.data[rest.len - 1] == '/')
        rest.len--;
    if (!cluster_text_is_of(bucket, NAME_CHARACTERS) || rest.len == 0)
        return err_set(why, ERR_INVALID,
                       "-backup needs a bucket and a path that only this cluster uses, as in "
                       "s3://backups/cluster1");
    (void)buf_printf(out, "  \"type\": \"s3\",\n  \"sub\": {\n    \"bucket\": \"%s\"", bucket);
    member_append(out, "path",
                  cluster_folder_text(f, "%.*s", (int)rest.len, (const char *)rest.data));
    member_append(out, "region", b->region);
    member_append(out, "endpoint", b->endpoint);
    if (b->endpoint)
        (void)buf_append_str(out, ",\n    \"force_path_style\": true");
    return b->copies_keys ? s3_keys_append(f->env, out, why) : 0;
}

int cluster_backup_add(struct cluster_folder *f, const struct cluster_backup *b,
                       struct err_text *why)
{
    struct slice rest = slice_str(text_or(b->place, ""));
    const bool is_s3 = text_take(&rest, "s3://");

    if (!is_s3 && (b->endpoint || b->region || b->copies_keys))
        return err_set(why, ERR_INVALID, "the options for S3 need -backup s3://BUCKET/PATH");
    if (!b->place)
        return 0;
    if (!is_s3 && (b->place[0] != '/' || !cluster_text_is_of(b->place, PATH_CHARACTERS)))
        return err_set(why, ERR_INVALID,
                       "-backup must be s3://BUCKET/PATH, or the absolute path of a directory, "
                       "without spaces or special characters");
    struct buf *out = cluster_folder_add(f, "backup.json");
    int rc = 0;
    (void)buf_append_str(out, "{\n"
                              "  \"version\": 1,\n"
                              "  \"interval\": \"15m\",\n"
                              "  \"archive\": true,\n"
                              "  \"export\": false,\n"
                              "  \"age_recipients_file\": \"backup.pub\",\n"
                              "  \"age_identity_file\": \"backup.key\",\n");
    if (is_s3) {
        rc = s3_append(f, b, rest, out, why);
    } else {
        (void)buf_append_str(out, "  \"type\": \"file\",\n  \"sub\": {\n    \"name\": \"db\"");
        member_append(out, "dir", b->place);
    }
    (void)buf_append_str(out, "\n  }\n}\n");
    return rc ? rc : cluster_backup_keys_add(f, why);
}
