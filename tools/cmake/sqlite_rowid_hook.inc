/* The only change that rqlited makes to SQLite (docs/decisions/0083). sqlite.cmake inserts it at
 * the end of OP_NewRowid, where v is one more than the highest rowid. A connection that has this
 * client data may choose another unused rowid; src/storage/db/write/db_rowids.c does. */
if (db->pDbData && pC->iDb == 0 && !pC->isEphemeral && !pC->useRandomRowid) {
    struct RowidHook {
        i64 (*xChoose)(void *pHook, const char *zTable, i64 next, int isAutoincrement);
        void (*xReport)(void *pHook, i64 rowid); /* not for triggers and virtual tables */
    } *pHook = sqlite3_get_clientdata(db, "rqlited rowid hook");
    HashElem *pElem = pHook && pHook->xChoose ? sqliteHashFirst(&db->aDb[0].pSchema->tblHash) : 0;
    while (pElem && ((Table *)sqliteHashData(pElem))->tnum != pC->pgnoRoot)
        pElem = sqliteHashNext(pElem);
    if (pElem && sqlite3StrNICmp(pElem->pKey, "sqlite_", 7) != 0) {
        i64 chosen = pHook->xChoose(pHook, pElem->pKey, v, pOp->p3 != 0);
        if (chosen < v) {
            /* OP_Insert would overwrite an existing row without a check. */
            rc = sqlite3BtreeTableMoveto(pC->uc.pCursor, chosen, 0, &res);
            if (rc)
                goto abort_due_to_error;
            if (res == 0)
                chosen = v;
            pC->seekResult = 0;
        }
        if (pOp->p3)
            pMem->u.i = chosen < v ? v - 1 : chosen;
        v = chosen;
        if (!p->pFrame && db->nVdbeExec == 1)
            pHook->xReport(pHook, v);
    }
}
