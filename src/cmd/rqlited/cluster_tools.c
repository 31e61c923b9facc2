/* cluster_tools.c — `rqlited cluster init` and the commands that change its folder
 * (reference/security.md, "The cluster folder"). None of them connects to a node. */
#include "cluster/cluster_int.h"
#include "subcommand.h"

#include <rq/util/date.h>
#include <rq/util/text.h>
#include <rq/util/word.h>

#include <inttypes.h>
#include <limits.h>
#include <unistd.h>

enum {
    CERTIFICATE_DAYS = 365,
    TOKEN_DAYS = 90,
    DAYS_MAX = 36500,
    DAY_S = 24 * 3600,
    MEMBERS_MAX = 16,
    SECRET_BYTES = 32,
    OUTPUT_BYTES_MAX = 64 * 1024 * 1024,
};

struct options {
    struct cluster_backup backup;
    const char *names, *days, *perms, *database, *access;
    bool is_replica, creates_key;
};

struct tool {
    struct cluster_folder folder;
    const struct options *options;
    const char *operand; /* the one after the folder */
    uint64_t days;       /* of -days; 0: it was not given */
    struct buf output;   /* is printed when the changes have been written */
};

static int tool_run(struct subcommand_call *call, enum cluster_folder_use use,
                    int (*work)(struct tool *t, struct err_text *why), struct err_text *why)
{
    struct tool t = {.options = call->options, .operand = call->operands[1]};
    const char *days = t.options->days;
    int rc = cluster_folder_open(&t.folder, call->env, call->operands[0], use, why);

    buf_init(&t.output, OUTPUT_BYTES_MAX);
    if (rc == 0 && days && (!text_number(slice_str(days), DAYS_MAX, &t.days) || t.days == 0))
        rc = err_set(why, ERR_INVALID, "-days must be a number from 1 to %d", DAYS_MAX);
    rc = rc ? rc : work(&t, why);
    rc = cluster_folder_close(&t.folder, rc, why);
    if (rc == 0 && call->json)
        json_put_slice(call->json, "output", buf_slice(&t.output));
    if (rc == 0)
        subcommand_print(call, "%s", text_terminate(&t.output));
    buf_wipe(&t.output);
    return rc;
}

static uint64_t certificate_days(const struct tool *t)
{
    return t->days ? t->days : CERTIFICATE_DAYS;
}

/* Returns the path of the folder as a word of sh, valid as long as the folder. */
static const char *folder_word(struct tool *t)
{
    [[gnu::cleanup(buf_fini)]] struct buf word;

    buf_init(&word, SIZE_MAX / 4);
    word_put(&word, slice_str(t->folder.path));
    return cluster_folder_text(&t->folder, "%s", text_terminate(&word));
}

static void install_command_print(struct tool *t, const struct cluster_node *n)
{
    const int host_len = (int)(strrchr(n->http_addr, ':') - n->http_addr);
    const int brackets = n->http_addr[0] == '[';

    if (flags_is_loopback(n->http_addr))
        (void)buf_printf(&t->output, "  (cd %s && rqlited $(cat flags node-%s.flags) data%s) &\n",
                         folder_word(t), n->id, n->id);
    else
        (void)buf_printf(&t->output, "  rqlited cluster script %s %s | ssh root@%.*s sh\n",
                         folder_word(t), n->id, host_len - 2 * brackets, n->http_addr + brackets);
}

static void reinstall_print(struct tool *t)
{
    (void)buf_append_str(
        &t->output,
        "If the nodes run on other hosts, send each the change with `rqlited cluster script`.\n");
}

/* ---- init ------------------------------------------------------------------------------------ */

struct nodes {
    size_t count;
    struct cluster_node at[MEMBERS_MAX];
};

static int nodes_parse(struct tool *t, struct nodes *out, struct err_text *why)
{
    int rc = 0;

    for (struct slice rest = slice_str(t->operand); rc == 0 && rest.len > 0; out->count++) {
        if (out->count == MEMBERS_MAX)
            return err_set(why, ERR_INVALID, "a cluster has at most %d nodes", MEMBERS_MAX);
        rc = cluster_node_parse(&t->folder, text_cut(&rest, ','), &out->at[out->count], why);
        for (size_t i = 0; rc == 0 && i < out->count; i++)
            rc = cluster_nodes_compare(&out->at[i], &out->at[out->count], why);
    }
    return rc;
}

static void common_flags_add(struct tool *t, const struct nodes *nodes)
{
    struct buf *out = cluster_folder_add(&t->folder, "flags");

    (void)buf_append_str(out, "-on-disk\n-join ");
    for (size_t i = 0; i < nodes->count; i++)
        (void)buf_printf(out, "%s%s", i ? "," : "", nodes->at[i].raft_addr);
    (void)buf_append_str(out,
                         "\n-auth users.json -join-as node -auth-jwt-key-file jwt.pub\n"
                         "-node-ca-cert ca.pem -node-verify-client -node-secret-file secret\n");
    if (t->options->backup.place)
        (void)buf_append_str(out, "-auto-backup backup.json\n");
}

static int shell_settings_add(struct tool *t, const struct nodes *nodes, struct err_text *why)
{
    struct cluster_folder *f = &t->folder;
    const char *path = f->path;
    char working[PATH_MAX];

    if (path[0] != '/') {
        if (!getcwd(working, sizeof(working)))
            return err_set(why, ERR_IO, "the working directory is unknown: give an absolute path");
        path = cluster_folder_text(f, "%s/%s", working, path);
    }
    struct buf *out = cluster_folder_add(f, "admin.env");
    (void)buf_append_str(out, "# Settings for the shell rqlite. Read them with: . ./admin.env\n"
                              "cluster_folder='");
    for (const char *c = path; *c; c++)
        (void)(*c == '\'' ? buf_append_str(out, "'\\''") : buf_append_byte(out, (uint8_t)*c));
    (void)buf_append_str(out, "'\nexport RQLITE_HOST='");
    for (size_t i = 0; i < nodes->count; i++)
        (void)buf_printf(out, "%shttps://%s", i ? "," : "", nodes->at[i].http_addr);
    (void)buf_append_str(
        out, "'\n"
             "export RQLITE_CA_CERT=\"$cluster_folder/ca.pem\"\n"
             "export RQLITE_USER=\"admin:$(cat \"$cluster_folder/admin.password\")\"\n");
    return 0;
}

static void next_steps_print(struct tool *t, const struct nodes *nodes)
{
    const char *path = folder_word(t);

    (void)buf_printf(&t->output,
                     "Created %s. It has all keys, so keep it secret, and keep a copy.\n"
                     "Start the nodes:\n",
                     t->folder.path);
    for (size_t i = 0; i < nodes->count; i++)
        install_command_print(t, &nodes->at[i]);
    (void)buf_printf(&t->output, "Connect:\n  . %s/admin.env && rqlite\n", path);
    if (t->options->backup.place)
        (void)buf_printf(&t->output,
                         "Verify the backup:\n"
                         "  rqlited backup verify %s/backup.json -identity %s/backup.key\n",
                         path, path);
    else
        (void)buf_append_str(&t->output,
                             "The cluster has no backup, because -backup is missing.\n");
}

static int init_work(struct tool *t, struct err_text *why)
{
    struct cluster_folder *f = &t->folder;
    struct nodes nodes = {.count = 0};
    int rc = nodes_parse(t, &nodes, why);

    if (rc != 0)
        return rc;
    (void)buf_printf(cluster_folder_add(f, "id"), "%s\n", cluster_folder_random(f, 8));
    (void)buf_printf(cluster_folder_add(f, "secret"), "%s\n",
                     cluster_folder_random(f, SECRET_BYTES));
    if (t->options->names)
        (void)buf_printf(cluster_folder_add(f, "names"), "%s\n", t->options->names);
    common_flags_add(t, &nodes);
    rc = cluster_backup_add(f, &t->options->backup, why);
    rc = rc ? rc : cluster_ca_sign(f, true, why);
    rc = rc ? rc : cluster_token_keys_add(f, why);
    rc = rc ? rc : cluster_users_create(f, why);
    rc = rc ? rc : shell_settings_add(t, &nodes, why);
    /* Nodes that are added later lack this flag, so that they cannot create a second cluster. */
    const char *bootstrap = cluster_folder_text(f, "-bootstrap-expect %zu\n", nodes.count);
    for (size_t i = 0; rc == 0 && i < nodes.count; i++)
        rc = cluster_node_add(f, &nodes.at[i], bootstrap, certificate_days(t), why);
    next_steps_print(t, &nodes);
    return rc;
}

/* ---- nodes and certificates ------------------------------------------------------------------ */

/* Returns an error if the node conflicts with one that the folder has. */
static int node_check(struct cluster_folder *f, const struct cluster_node *node,
                      struct err_text *why)
{
    struct cluster_command command;
    struct cluster_ids ids;
    int rc = cluster_ids_list(f, &ids, why);

    for (size_t i = 0; rc == 0 && i < ids.count; i++) {
        rc = cluster_command_read(f, ids.at[i], &command, why);
        if (rc != 0)
            return rc;
        const struct cluster_node other = {.id = command.flags.node_id,
                                           .http_addr = command.flags.http_adv_addr,
                                           .raft_addr = command.flags.raft_adv_addr};
        rc = cluster_nodes_compare(&other, node, why);
    }
    return rc;
}

static int add_node_work(struct tool *t, struct err_text *why)
{
    struct cluster_folder *f = &t->folder;
    /* A read replica uploads nothing, so its host needs no keys of the backup. */
    const char *role = t->options->is_replica ? "-raft-non-voter -auto-backup=\n" : "";
    struct cluster_command command;
    struct cluster_node node;
    int rc = cluster_node_parse(f, slice_str(t->operand), &node, why);

    rc = rc ? rc : node_check(f, &node, why);
    rc = rc ? rc : cluster_node_add(f, &node, role, certificate_days(t), why);
    rc = rc ? rc : cluster_command_read(f, node.id, &command, why);
    if (rc != 0)
        return rc;
    if (command.flags.join_count == 0 && command.flags.disco_mode[0] == '\0')
        return err_set(why, ERR_INVALID,
                       "%s/flags lacks -join, so the node would create a second cluster", f->path);
    (void)buf_printf(&t->output, "Added node %s. It joins the cluster when you start it:\n",
                     node.id);
    install_command_print(t, &node);
    return 0;
}

static int renew_work(struct tool *t, struct err_text *why)
{
    const uint64_t days = certificate_days(t);
    const int64_t wanted_s = env_wall_ns(t->folder.env) / (int64_t)ENV_S_NS + (int64_t)days * DAY_S;
    struct cluster_ids ids;
    int64_t expiry_s = 0;
    char date[DATE_TEXT_MAX];
    int rc = cluster_ids_list(&t->folder, &ids, why);

    for (size_t i = 0; rc == 0 && i < ids.count; i++)
        rc = cluster_node_certify(&t->folder, ids.at[i], days, &expiry_s, why);
    if (rc != 0)
        return rc;
    (void)buf_printf(&t->output, "The certificates of all nodes are valid until %sZ.\n",
                     date_text(date_of_seconds(expiry_s), date));
    if (expiry_s < wanted_s - DAY_S)
        (void)buf_append_str(&t->output, "The CA expires then: see `rqlited cluster renew-ca`.\n");
    reinstall_print(t);
    return 0;
}

static int renew_ca_work(struct tool *t, struct err_text *why)
{
    struct cluster_ids ids;
    int rc = cluster_ids_list(&t->folder, &ids, why);

    rc = rc ? rc : cluster_ca_sign(&t->folder, t->options->creates_key, why);
    (void)buf_printf(&t->output, "%s. Give the new ca.pem to all clients.\n",
                     t->options->creates_key ? "Added a CA" : "The CA is valid for ten years");
    reinstall_print(t);
    return rc;
}

static int script_work(struct tool *t, struct err_text *why)
{
    return cluster_script_write(&t->folder, t->operand, &t->output, why);
}

/* ---- users and tokens ------------------------------------------------------------------------ */

static int add_user_work(struct tool *t, struct err_text *why)
{
    const struct cluster_user user = {t->operand, t->options->perms, t->options->database};

    if (!text_or(user.perms, NULL))
        return err_set(why, ERR_INVALID, "-perms is missing, for example -perms query,execute");
    (void)buf_printf(&t->output, "Added the user %s. The password is in %s/%s.password\n",
                     user.name, t->folder.path, user.name);
    reinstall_print(t);
    return cluster_user_add(&t->folder, &user, why);
}

static int remove_user_work(struct tool *t, struct err_text *why)
{
    (void)buf_printf(&t->output, "Removed the user %s.\n", t->operand);
    reinstall_print(t);
    return cluster_user_remove(&t->folder, t->operand, why);
}

static int token_work(struct tool *t, struct err_text *why)
{
    const struct options *o = t->options;
    const int64_t now_s = env_wall_ns(t->folder.env) / (int64_t)ENV_S_NS;
    const int64_t expiry_s = now_s + (int64_t)(t->days ? t->days : TOKEN_DAYS) * DAY_S;
    const char *database = o->database ? o->database : "default";

    if (!o->access || (strcmp(o->access, "ro") != 0 && strcmp(o->access, "rw") != 0))
        return err_set(why, ERR_INVALID, "give -access ro to read, or -access rw to write too");
    if (!cluster_text_is_of(database, "abcdefghijklmnopqrstuvwxyz0123456789-_"))
        return err_set(why, ERR_INVALID, "-database must be the name of one database");
    const char *claims = cluster_folder_text(
        &t->folder, "{\"a\":\"%s\",\"id\":\"%s\",\"iat\":%" PRId64 ",\"exp\":%" PRId64 "}",
        o->access, database, now_s, expiry_s);
    const int rc = cluster_token_sign(&t->folder, claims, &t->output, why);
    (void)buf_append_byte(&t->output, '\n');
    return rc;
}

/* ---- the table ------------------------------------------------------------------------------- */

#define RUN_DEFINE(name, use)                                                                      \
    static int name##_run(struct subcommand_call *call, struct err_text *why)                      \
    {                                                                                              \
        return tool_run(call, use, name##_work, why);                                              \
    }
RUN_DEFINE(init, CLUSTER_FOLDER_NEW)
RUN_DEFINE(script, CLUSTER_FOLDER_EXISTING)
RUN_DEFINE(add_node, CLUSTER_FOLDER_EXISTING)
RUN_DEFINE(add_user, CLUSTER_FOLDER_EXISTING)
RUN_DEFINE(remove_user, CLUSTER_FOLDER_EXISTING)
RUN_DEFINE(token, CLUSTER_FOLDER_EXISTING)
RUN_DEFINE(renew, CLUSTER_FOLDER_EXISTING)
RUN_DEFINE(renew_ca, CLUSTER_FOLDER_EXISTING)

#define TEXT(name, field, value, meaning)                                                          \
    {{name, CLI_TEXT, offsetof(struct options, field)}, value, meaning}
#define SWITCH(name, field, meaning)                                                               \
    {{name, CLI_BOOL, offsetof(struct options, field)}, NULL, meaning}
#define CERTIFICATE_DAYS_OPTION                                                                    \
    TEXT("days", days, "N", "how long certificates are valid; default 365")

static const struct subcommand tools[] = {
    {.name = "init",
     .operands = {"FOLDER", "HOST,HOST,HOST"},
     .summary = "Create the keys, users and flags of a secured cluster in a new folder.",
     .details =
         "Name each host as the other nodes and the clients reach it. The full form is\n"
         "[ID=]HOST[:PORT]; by default the ID is the host. A node uses PORT (4001) for HTTPS,\n"
         "and PORT+1 for Raft. For example:\n"
         "  rqlited cluster init ~/cluster db1,db2,db3 -backup s3://backups/cluster1\n",
     .options = {TEXT("backup", backup.place, "PLACE",
                      "for encrypted backups: s3://BUCKET/PATH, or a directory that all hosts "
                      "share"),
                 TEXT("s3-endpoint", backup.endpoint, "URL", "of a store other than Amazon S3"),
                 TEXT("s3-region", backup.region, "NAME", "the region of the bucket"),
                 SWITCH("s3-copy-keys", backup.copies_keys,
                        "give the nodes $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY; otherwise "
                        "the hosts need a role"),
                 TEXT("names", names, "NAME,NAME",
                      "further names and addresses for all certificates, such as a balancer's"),
                 CERTIFICATE_DAYS_OPTION},
     .options_bytes = sizeof(struct options),
     .run = init_run},
    {.name = "script",
     .operands = {"FOLDER", "ID"},
     .summary = "Print a script that installs a node on its host, or updates its files.",
     .details = "The host needs the package rqlited. The script contains secrets. For example:\n"
                "  rqlited cluster script ~/cluster db1 | ssh root@db1 sh\n",
     .options_bytes = sizeof(struct options),
     .run = script_run},
    {.name = "add-node",
     .operands = {"FOLDER", "[ID=]HOST[:PORT]"},
     .summary = "Create the certificate and the flags of a node that joins the cluster.",
     .options = {SWITCH("read-replica", is_replica, "the node does not vote"),
                 CERTIFICATE_DAYS_OPTION},
     .options_bytes = sizeof(struct options),
     .run = add_node_run},
    {.name = "add-user",
     .operands = {"FOLDER", "NAME"},
     .summary = "Add a user, with a random password in NAME.password.",
     .details = "For example:\n"
                "  rqlited cluster add-user ~/cluster app -perms query,execute -database shop\n",
     .options = {TEXT("perms", perms, "LIST",
                      "required: for example query, execute, status, backup, load, pages, or all"),
                 TEXT("database", database, "NAME",
                      "the permissions are only for this database, or this pattern")},
     .options_bytes = sizeof(struct options),
     .run = add_user_run},
    {.name = "remove-user",
     .operands = {"FOLDER", "NAME"},
     .summary = "Remove a user.",
     .options_bytes = sizeof(struct options),
     .run = remove_user_run},
    {.name = "token",
     .operands = {"FOLDER"},
     .summary = "Print a signed token for one database.",
     .details = "The nodes accept it at once, as authToken or after \"Authorization: Bearer\".\n"
                "A single token cannot be revoked.\n",
     .options = {TEXT("access", access, "ro|rw", "required: read only, or read and write"),
                 TEXT("database", database, "NAME", "by default the database `default`"),
                 TEXT("days", days, "N", "how long it is valid; default 90")},
     .options_bytes = sizeof(struct options),
     .run = token_run},
    {.name = "renew",
     .operands = {"FOLDER"},
     .summary = "Sign new certificates for all nodes.",
     .details = "A node keeps its key. To give it a new one, delete node-ID.key first.\n",
     .options = {CERTIFICATE_DAYS_OPTION},
     .options_bytes = sizeof(struct options),
     .run = renew_run},
    {.name = "renew-ca",
     .operands = {"FOLDER"},
     .summary = "Make the CA valid for ten years from now.",
     .details = "It keeps its key, so nodes and clients can get the new ca.pem in any order.\n",
     .options = {SWITCH("new-key", creates_key,
                        "add a second CA to ca.pem instead; move ca.key away first")},
     .options_bytes = sizeof(struct options),
     .run = renew_ca_run},
};

const struct subcommand_family cluster_tools = {"cluster", tools, sizeof(tools) / sizeof(tools[0]),
                                                .uses_sqlite = false};
