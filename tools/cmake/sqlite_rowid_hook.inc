/* Lets a connection choose another unused rowid (src/storage/db/write/db_sqlite_hook.h).
 * sqlite.cmake inserts this at the end of OP_NewRowid, where v is one more than the highest rowid. */
if (db->pDbData && pC->iDb == 0 && !pC->isEphemeral && !pC->useRandomRowid) {
    struct db_sqlite_hook *pHook = sqlite3_get_clientdata(db, DB_SQLITE_HOOK_NAME);
    HashElem *pElem = pHook && pHook->choose ? sqliteHashFirst(&db->aDb[0].pSchema->tblHash) : 0;
    while (pElem && ((Table *)sqliteHashData(pElem))->tnum != pC->pgnoRoot)
        pElem = sqliteHashNext(pElem);
    if (pElem && sqlite3StrNICmp(pElem->pKey, "sqlite_", 7) != 0) {
        i64 chosen = pHook->choose(pHook, pElem->pKey, pC->pgnoRoot, v, pOp->p3 != 0);
        if (chosen < v) {
            /* OP_Insert would overwrite an existing row without a check. */
            rc = sqlite3BtreeTableMoveto(pC->uc.pCursor, chosen, 0, &res);
            if (rc)
                goto abort_due_to_error;
            if (res == 0)
                chosen = v;
            pC->seekResult = 0;
        }
        if (chosen < v || (pHook->follows_cursors && pHook->has_later_rows(pHook, pC->pgnoRoot)))
            rqReportOvertaken(db, pHook, sqliteHashData(pElem), chosen, v - 1);
        if (pOp->p3)
            pMem->u.i = chosen < v ? v - 1 : chosen;
        v = chosen;
        if (!p->pFrame && db->nVdbeExec == 1)
            pHook->report(pHook, v);
    }
}
