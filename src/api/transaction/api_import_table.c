/* api_import_table.c — reads the columns of the table into which a file is imported. */
#include "api_import.h"

#include <rq/json/value.h>

static const char columns_query[] =
    "SELECT c.name, c.type, c.hidden, c.pk, t.type"
    " FROM pragma_table_xinfo(?1) c LEFT JOIN pragma_table_list(?1) t ON t.schema = 'main'";

/* rows: of columns_query. */
static int columns_add(struct api_import *m, const struct json_value *rows)
{
    bool has_key = false, is_virtual = false;
    int rc = 0;

    for (const struct json_value *row = json_first(rows); rc == 0 && row; row = row->next) {
        const struct json_value *name = row->child, *type = name->next, *hidden = type->next;
        const struct json_value *key = hidden->next, *table_type = key->next;
        is_virtual = slice_equal_str(table_type->text, "virtual");
        has_key |= !slice_equal_str(key->text, "0");
        m->counts_rows = slice_equal_str(table_type->text, "table");
        if (!slice_equal_str(hidden->text, "1")) /* those control a virtual table */
            rc = import_column_add(m->file.reader, name->text, type->text,
                                   !slice_equal_str(hidden->text, "0"));
    }
    if (is_virtual)
        import_notation_keep(m->file.reader);
    if (!has_key) /* otherwise the rowid could replace it */
        import_rowid_allow(m->file.reader);
    return rc;
}

static int table_take(struct api_import *m, const struct json_value *result, struct err_text *why)
{
    const struct slice error = json_member_text(result, "error"), table = m->options.table;
    const struct json_value *rows = json_member(result, "values");

    if (error.len > 0)
        return err_set(why, ERR_SQL, "%.*s", (int)error.len, (const char *)error.data);
    /* A repeated request may find the table that its first attempt has created. */
    if (import_creates_table(&m->options) && json_first(rows) && (!m->has_key || m->is_dry_run))
        return err_set(why, ERR_INVALID, "table %.*s already exists: omit --create to add rows",
                       (int)table.len, (const char *)table.data);
    if (import_creates_table(&m->options))
        return 0;
    if (!json_first(rows))
        return err_set(why, ERR_INVALID,
                       "no such table: %.*s. --create makes the table from the columns of the file",
                       (int)table.len, (const char *)table.data);
    return columns_add(m, rows);
}

static int query_submit(struct api_import *m)
{
    struct api_request *r = api_import_request(m);
    struct buf *payload = &r->conn->payload;

    buf_truncate(payload, 0);
    wire_cmd_begin(payload, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    wire_cmd_statement(payload, slice_str(columns_query));
    wire_cmd_param(payload, &(struct wire_param){.type = WIRE_TEXT, .bytes = m->options.table});
    TRY(wire_cmd_finish(payload));
    struct node_request request = api_node_request(r, WIRE_QUERY, buf_slice(payload));
    request.f.encode_options = API_ENCODE_ONLY_ERROR_V1;
    request.leader_may_read = true;
    return api_submit(m->api, &request, api_import_answered, r->conn, &r->ticket);
}

int api_import_table_find(struct api_import *m, struct err_text *why)
{
    const struct api_import_answer *a = &m->answer;

    TRY(query_submit(m));
    TRY(api_import_answer_await(m, true, NULL));
    if (a->results)
        return table_take(m, json_first(a->results), why);
    *why = a->text;
    return a->rc ? a->rc : ERR_SQL;
}
