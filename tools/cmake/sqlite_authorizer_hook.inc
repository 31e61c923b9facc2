/* Tells the authorizer which tables the text of a statement names itself
 * (src/storage/db/write/db_sqlite_hook.h). sqlite.cmake inserts this before realAuthCheck, and calls it
 * where SQLite resolves a table that a statement reads or changes.
 *
 * pItem: that which names the table; NULL for the target of a change. Returns nonzero after an error. */
static int rqAuthorizeOwn(Parse *pParse, int code, const Table *pTab, const SrcItem *pItem)
{
    const sqlite3 *db = pParse->db;
    const char *zKind = DB_KIND_STORED;

    /* A trigger and the action of a foreign key have a parser of their own, inside that of the statement.
     * The SQL of a virtual table is prepared within another statement, or while that is executed. */
    if (!pTab || pParse->pOuterParse || pParse->nested || db->nVdbeExec > 0)
        return 0;
    if (pItem && pItem->fg.fromDDL) /* it is in the definition of a view */
        return 0;
    if (IsVirtual(pTab))
        zKind = pTab->tabFlags & TF_Eponymous ? DB_KIND_FUNCTION : DB_KIND_VIRTUAL;
    return sqlite3AuthCheck(pParse, DB_AUTHORIZE_OWN + code, pTab->zName, zKind, 0);
}

static int rqAuthorizeOwnChange(Parse *pParse, int code, const char *zTable, const char *zSchema)
{
    if (code != SQLITE_INSERT && code != SQLITE_UPDATE && code != SQLITE_DELETE)
        return 0;
    return rqAuthorizeOwn(pParse, code, sqlite3FindTable(pParse->db, zTable, zSchema), 0);
}

