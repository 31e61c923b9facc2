/* cluster_script.c — writes the shell script that installs one node for rqlited.service. The script
 * has the files that the flags of the node name, so no other key leaves the folder. */
#include "cluster_int.h"

#include <rq/config.h>
#include <rq/json/fields.h>
#include <rq/objstore.h>
#include <rq/util/base64.h>
#include <rq/util/text.h>

enum { FILES_MAX = 32 };

/* All work is in functions, so that a script that has arrived only in part does nothing. */
static const char functions[] =
    "set -eu\n"
    "fail() {\n"
    "    echo \"$*\" >&2\n"
    "    exit 1\n"
    "}\n"
    "check_host() {\n"
    "    [ \"$(id -u)\" = 0 ] || fail \"Run this script as root.\"\n"
    "    id rqlite >/dev/null 2>&1 && [ -d /etc/rqlited ] || fail \"Install the package rqlited "
    "first.\"\n"
    "    cd /etc/rqlited\n"
    "    if [ -e installed ]; then\n"
    "        [ \"$(cat installed)\" = \"$1\" ] ||\n"
    "            fail \"This host has $(cat installed), not $1. To replace it, stop rqlited, and "
    "move the files of /etc/rqlited and /var/lib/rqlited away.\"\n"
    "        return\n"
    "    fi\n"
    "    [ -z \"$(ls -A /var/lib/rqlited/data 2>/dev/null)\" ] ||\n"
    "        fail \"This host has the data of another node. To replace it, stop rqlited, and move "
    "/var/lib/rqlited/data away.\"\n"
    "    for name in $2; do\n"
    "        [ ! -e \"$name\" ] || fail \"/etc/rqlited/$name exists, and is not overwritten. Move "
    "it away.\"\n"
    "    done\n"
    "}\n"
    "check_directory() {\n"
    "    su -s /bin/sh -c \"test -d $1 && test -w $1\" rqlite ||\n"
    "        fail \"The user rqlite cannot write to $1. Mount the same directory there on all "
    "hosts, and give it to that user.\"\n"
    "}\n"
    "allow_directory() {\n"
    "    mkdir -p -m 755 /etc/systemd/system/rqlited.service.d\n"
    "    printf '[Unit]\\nRequiresMountsFor=%s\\n[Service]\\nReadWritePaths=%s\\n' \"$1\" \"$1\" "
    ">/etc/systemd/system/rqlited.service.d/backup.conf\n"
    "    systemctl daemon-reload\n"
    "}\n"
    "# Files are renamed, because the node may read them at any time.\n"
    "put() {\n"
    "    (umask 077 && echo \"$2\" | base64 -d >\"$1.part\")\n"
    "    chgrp rqlite \"$1.part\"\n"
    "    chmod 640 \"$1.part\"\n"
    "    [ \"$(cksum <\"$1.part\")\" = \"$(cat \"$1\" 2>/dev/null | cksum)\" ] || "
    "changed=\"$changed $1\"\n"
    "    mv \"$1.part\" \"$1\"\n"
    "}\n"
    "start() {\n"
    "    if ! systemctl is-active --quiet rqlited; then\n"
    "        systemctl enable --now --quiet rqlited ||\n"
    "            fail \"Node $1 did not start. The reason is in: journalctl -u rqlited\"\n"
    "        echo \"Node $1 has started.\"\n"
    "        return\n"
    "    fi\n"
    "    systemctl reload rqlited\n"
    "    echo \"Node $1 is running. Changed files:${changed:- none}\"\n"
    "    case $changed in\n"
    "    *rqlited.env*) echo \"The new flags need a restart, of one node at a time: systemctl "
    "restart rqlited\" ;;\n"
    "    esac\n"
    "}\n";

struct needs {
    size_t count;
    const char *files[FILES_MAX];
    const char *directory; /* of the backup; NULL: none */
};

/* path: "": none. An absolute path is that of a file which the host has. */
static int file_note(struct cluster_folder *f, const char *path, struct needs *needs,
                     struct err_text *why)
{
    if (path[0] == '\0' || path[0] == '/')
        return 0;
    if (!cluster_text_is_of(path, NAME_CHARACTERS))
        return err_set(why, ERR_INVALID,
                       "%s must be the name of a file in %s, or an absolute path on the host", path,
                       f->path);
    for (size_t i = 0; i < needs->count; i++)
        if (strcmp(needs->files[i], path) == 0)
            return 0;
    if (needs->count == FILES_MAX)
        return err_set(why, ERR_TOO_BIG, "the flags name too many files");
    needs->files[needs->count++] = cluster_folder_text(f, "%s", path);
    return 0;
}

/* Notes what the file of -auto-backup or -auto-restore names. */
static int store_note(struct cluster_folder *f, const char *name, bool is_written,
                      struct needs *needs, struct err_text *why)
{
    const struct json_value *root;
    struct err_text reason;
    struct slice text;

    if (name[0] == '\0' || name[0] == '/')
        return 0;
    int rc = cluster_folder_read(f, name, &text, why);
    if (rc != 0)
        return rc;
    /* Variables have their values only on the host. */
    rc = config_parse(text, NULL, &f->texts, &root, &reason);
    rc = rc ? rc : objstore_config_check(root, &reason);
    if (rc != 0)
        return err_set(why, rc, "%s/%s: %s", f->path, name, reason.text);
    const struct json_value *sub = json_field(root, "sub");
    const char *directory = is_written ? config_text(sub, "dir") : "";
    rc = file_note(f, config_text(root, "age_recipients_file"), needs, why);
    rc = rc ? rc : file_note(f, config_text(root, "age_identity_file"), needs, why);
    rc = rc ? rc : file_note(f, config_text(sub, "credentials_path"), needs, why);
    if (rc != 0 || directory[0] == '\0')
        return rc;
    if (!cluster_text_is_of(directory, PATH_CHARACTERS))
        return err_set(why, ERR_INVALID, "dir in %s/%s must have no spaces or special characters",
                       f->path, name);
    needs->directory = directory;
    return 0;
}

static int needs_find(struct cluster_folder *f, const struct flags *g, struct needs *needs,
                      struct err_text *why)
{
    /* The CAs go first, because a node checks its new certificate against them. */
    const char *const paths[] = {
        g->node_ca_cert, g->http_ca_cert,     g->node_key, g->node_cert,   g->http_key,
        g->http_cert,    g->node_secret_file, g->auth,     g->auto_backup, g->auth_jwt_key_file,
        g->auto_restore, g->otlp_ca_cert,     g->otlp_key, g->otlp_cert};
    /* These can also be the configuration itself. */
    const char *const configs[] = {g->cdc_config, g->disco_config};
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < sizeof(paths) / sizeof(paths[0]); i++)
        rc = file_note(f, paths[i], needs, why);
    for (size_t i = 0; rc == 0 && i < sizeof(configs) / sizeof(configs[0]); i++)
        if (cluster_folder_has(f, configs[i]))
            rc = file_note(f, configs[i], needs, why);
    rc = rc ? rc : store_note(f, g->auto_backup, true, needs, why);
    return rc ? rc : store_note(f, g->auto_restore, false, needs, why);
}

static void put_append(struct buf *out, const char *name, struct slice content)
{
    (void)buf_printf(out, "    put %s '", name);
    (void)base64_append(out, content);
    (void)buf_append_str(out, "'\n");
}

/* Returns the content of rqlited.env. */
static const char *environment_text(struct cluster_folder *f, const struct cluster_command *c)
{
    const char *text = "# Written by `rqlited cluster script`, which overwrites changes.\n"
                       "RQLITED_FLAGS=\"";

    for (int i = 0; i < c->count; i++) {
        const char *space = c->words[i][0] == '-' ? " \\\n    " : " ";
        text = cluster_folder_text(f, "%s%s%s", text, i == 0 ? "" : space, c->words[i]);
    }
    return cluster_folder_text(f, "%s\"\n", text);
}

/* Sets *out to the text by which a host knows what was installed on it. */
static int owner_read(struct cluster_folder *f, const char *id, const char **out,
                      struct err_text *why)
{
    struct slice text;
    const int rc = cluster_folder_read_text(f, "id", &text, why);

    if (rc != 0)
        return rc;
    text = slice_trim(text);
    const char *folder = cluster_folder_text(f, "%.*s", (int)text.len, (const char *)text.data);
    if (!cluster_text_is_of(folder, LETTERS_AND_DIGITS))
        return err_set(why, ERR_INVALID, "%s/id is damaged: restore it from your copy", f->path);
    *out = cluster_folder_text(f, "node %s of the folder %s", id, folder);
    return 0;
}

int cluster_script_write(struct cluster_folder *f, const char *id, struct buf *out,
                         struct err_text *why)
{
    struct cluster_command command;
    struct needs needs = {.count = 0};
    const char *owner = NULL;
    int rc = cluster_command_read(f, id, &command, why);

    rc = rc ? rc : needs_find(f, &command.flags, &needs, why);
    rc = rc ? rc : owner_read(f, id, &owner, why);
    if (rc != 0)
        return rc;
    (void)buf_printf(out, "#!/bin/sh\n# Installs %s. This script contains secrets.\n%s", owner,
                     functions);
    (void)buf_printf(out, "main() {\n    changed=\n    check_host '%s' '", owner);
    for (size_t i = 0; i < needs.count; i++)
        (void)buf_printf(out, "%s%s", i ? " " : "", needs.files[i]);
    (void)buf_append_str(out, "'\n");
    if (needs.directory)
        (void)buf_printf(out, "    check_directory %s\n    allow_directory %s\n", needs.directory,
                         needs.directory);
    put_append(out, "installed", slice_str(owner));
    for (size_t i = 0; i < needs.count; i++) {
        struct slice content;
        rc = cluster_folder_read(f, needs.files[i], &content, why);
        if (rc != 0)
            return rc;
        put_append(out, needs.files[i], content);
    }
    put_append(out, "rqlited.env", slice_str(environment_text(f, &command)));
    (void)buf_printf(out, "    start %s\n}\nmain </dev/null\n", id);
    return out->failed ? err_set(why, out->failed, "the files are too large") : 0;
}
