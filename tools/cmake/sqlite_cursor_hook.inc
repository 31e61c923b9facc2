/* Follows the cursors of a running statement (src/storage/db/write/db_sqlite_hook.h). sqlite.cmake
 * inserts this before sqlite3VdbeExec, which calls rqFollow before each instruction.
 *
 * A statement uses the row on which a cursor stops, unless it only tests that row and then moves on. */
typedef struct RqFollower {
    const Op *pPrior;     /* the instruction that has just been executed */
    VdbeCursor *pOnLater; /* this cursor is on a later row, which may still be rejected */
    int hasValue;         /* a value was computed for that row, and no condition has followed */
} RqFollower;

static struct db_sqlite_hook *rqFollowingHook(sqlite3 *db)
{
    struct db_sqlite_hook *pHook = db->pDbData ? sqlite3_get_clientdata(db, DB_SQLITE_HOOK_NAME) : 0;
    return pHook && pHook->follows_cursors ? pHook : 0;
}

static Pgno rqSequenceRoot(sqlite3 *db)
{
    const Table *pSequence = db->aDb[0].pSchema->pSeqTab;
    return pSequence ? pSequence->tnum : 0;
}

static void rqReportOvertaken(sqlite3 *db, struct db_sqlite_hook *pHook, const Table *pTab, i64 own,
                              i64 highest)
{
    pHook->overtaken(pHook, pTab->tnum, pTab->tnum, own, highest);
    for (const Index *pIdx = pTab->pIndex; pIdx; pIdx = pIdx->pNext)
        pHook->overtaken(pHook, pIdx->tnum, pTab->tnum, own, highest);
    if (pTab->tabFlags & TF_Autoincrement)
        pHook->overtaken(pHook, rqSequenceRoot(db), 0, 0, LARGEST_INT64);
    /* A virtual table may keep the rowids in any form. */
    if (db->nVdbeExec > 1 || (pTab->tabFlags & TF_Shadow))
        pHook->overtaken(pHook, DB_VIRTUAL_TABLES, 0, 0, LARGEST_INT64);
}

/* After an error, any rowid may exist. */
static i64 rqHighestRowid(sqlite3 *db, const Table *pTab)
{
    BtCursor cursor;
    int isEmpty = 0;
    i64 highest = LARGEST_INT64;

    sqlite3BtreeCursorZero(&cursor);
    if (sqlite3BtreeCursor(db->aDb[0].pBt, pTab->tnum, 0, 0, &cursor) == SQLITE_OK &&
        sqlite3BtreeLast(&cursor, &isEmpty) == SQLITE_OK)
        highest = isEmpty ? SMALLEST_INT64 : sqlite3BtreeIntegerKey(&cursor);
    sqlite3BtreeCloseCursor(&cursor);
    return highest;
}

/* A replay can read a later row before it inserts its own, as in VALUES((SELECT max(id) FROM t)). */
static void rqReportAllOvertaken(sqlite3 *db, struct db_sqlite_hook *pHook)
{
    if (db->init.busy || !DbHasProperty(db, 0, DB_SchemaLoaded) ||
        sqlite3BtreeTxnState(db->aDb[0].pBt) == SQLITE_TXN_NONE)
        return;
    for (HashElem *p = sqliteHashFirst(&db->aDb[0].pSchema->tblHash); p; p = sqliteHashNext(p)) {
        const Table *pTab = sqliteHashData(p);
        if (!IsOrdinaryTable(pTab) || !HasRowid(pTab))
            continue;
        const i64 own = pHook->first_own(pHook, pTab->zName);
        const i64 highest = own < LARGEST_INT64 ? rqHighestRowid(db, pTab) : own;
        if (own < highest)
            rqReportOvertaken(db, pHook, pTab, own, highest);
    }
    pHook->first_own = 0;
}

/* Returns true if this OP_Integer notes that a row matches in an outer join. Even if the WHERE clause
 * then rejects the row, it has taken the place of a row of NULLs. */
static int rqNotesMatch(const Vdbe *p, const Op *pInteger)
{
    for (const Op *pOp = pInteger; pInteger->p1 == 1 && pOp < &p->aOp[p->nOp]; pOp++)
        if (pOp->opcode == OP_IfPos && pOp->p1 == pInteger->p2)
            return 1;
    return 0;
}

/* The first three are instructions that a WHERE clause can have, and that change only registers. One
 * that is missing among them can only cause a needless conflict. */
typedef enum RqRole { RQ_VALUE, RQ_CONDITION, RQ_CONTROL, RQ_USE } RqRole;

static RqRole rqRoleOf(const Vdbe *p, const Op *pOp)
{
    switch (pOp->opcode) {
    case OP_Integer:
        return rqNotesMatch(p, pOp) ? RQ_USE : RQ_VALUE;
    case OP_Column: case OP_Rowid: case OP_IdxRowid: case OP_Int64: case OP_Real: case OP_String:
    case OP_String8: case OP_Blob: case OP_Null: case OP_Variable: case OP_Param: case OP_Copy:
    case OP_SCopy:
    case OP_Affinity: case OP_RealAffinity: case OP_Cast: case OP_CollSeq: case OP_Function:
    case OP_PureFunc: case OP_Add: case OP_Subtract: case OP_Multiply: case OP_Divide:
    case OP_Remainder: case OP_Concat: case OP_BitAnd: case OP_BitOr: case OP_And: case OP_Or:
    case OP_Not: case OP_IsTrue: case OP_ZeroOrNull:
        return RQ_VALUE;
    case OP_Eq: case OP_Ne: case OP_Lt: case OP_Le: case OP_Gt: case OP_Ge: case OP_ElseEq:
    case OP_IsNull: case OP_NotNull: case OP_If: case OP_IfNot: case OP_IfNullRow: case OP_Found:
    case OP_NotFound: case OP_Filter: case OP_IdxLT: case OP_IdxLE: case OP_IdxGT: case OP_IdxGE:
    case OP_SeekRowid:
        return RQ_CONDITION;
    case OP_Goto: case OP_Once: case OP_BeginSubrtn: case OP_Gosub: case OP_Return: case OP_Noop:
    case OP_Explain: case OP_DeferredSeek:
        return RQ_CONTROL;
    default:
        return RQ_USE;
    }
}

/* Returns NULL unless the cursor belongs to a table or an index of the main database. */
static VdbeCursor *rqStoredCursor(const Vdbe *p, int iCursor)
{
    VdbeCursor *pC = p->apCsr[iCursor];
    return pC && pC->eCurType == CURTYPE_BTREE && !pC->isEphemeral && pC->iDb == 0 ? pC : 0;
}

static void rqReportDeleted(const Vdbe *p, struct db_sqlite_hook *pHook, const Op *pDelete)
{
    const VdbeCursor *pC = rqStoredCursor(p, pDelete->p1);

    if (pC && pC->isTable && !(pDelete->p2 & OPFLAG_ISNOOP) &&
        sqlite3BtreeCursorIsValidNN(pC->uc.pCursor))
        pHook->deleted(pHook, pC->pgnoRoot, sqlite3BtreeIntegerKey(pC->uc.pCursor));
}

static void rqReportCleared(sqlite3 *db, struct db_sqlite_hook *pHook, Pgno root)
{
    for (HashElem *p = sqliteHashFirst(&db->aDb[0].pSchema->tblHash); p; p = sqliteHashNext(p)) {
        const Table *pTab = sqliteHashData(p);
        if (pTab->tnum == root && HasRowid(pTab))
            pHook->deleted(pHook, root, rqHighestRowid(db, pTab));
    }
}

static void rqReportFound(struct db_sqlite_hook *pHook, const VdbeCursor *pC)
{
    if (pC->isTable) {
        const i64 rowid = sqlite3BtreeIntegerKey(pC->uc.pCursor);
        pHook->found(pHook, pC->pgnoRoot, &rowid, sizeof(rowid));
    } else {
        u32 nKey = sqlite3BtreePayloadSize(pC->uc.pCursor); /* the next call needs the parsed cell */
        const void *pKey = sqlite3BtreePayloadFetch(pC->uc.pCursor, &nKey);
        pHook->found(pHook, pC->pgnoRoot, pKey, nKey);
    }
}

static int rqIsOnLaterRow(sqlite3 *db, struct db_sqlite_hook *pHook, const VdbeCursor *pC)
{
    i64 rowid = 0;

    if (!pHook->has_later_rows(pHook, pC->pgnoRoot))
        return 0;
    if (pC->isTable)
        rowid = sqlite3BtreeIntegerKey(pC->uc.pCursor);
    else if (sqlite3VdbeIdxRowid(db, pC->uc.pCursor, &rowid) != SQLITE_OK)
        return 1;
    return pHook->is_later_row(pHook, pC->pgnoRoot, rowid);
}

/* The instruction pMove has moved its cursor. */
static void rqMoved(Vdbe *p, struct db_sqlite_hook *pHook, RqFollower *pF, const Op *pMove)
{
    VdbeCursor *pC = rqStoredCursor(p, pMove->p1);

    if (!pC || sqlite3BtreeEof(pC->uc.pCursor))
        return;
    /* AUTOINCREMENT reads sqlite_sequence in the prologue, to which the first instruction jumps. */
    if (!p->pFrame && p->aOp[0].p2 > 1 && pMove >= &p->aOp[p->aOp[0].p2])
        return;
    if (pHook->found && pMove->opcode != OP_Next && pMove->opcode != OP_Prev)
        rqReportFound(pHook, pC);
    if (!rqIsOnLaterRow(p->db, pHook, pC))
        return;
    pHook->has_used_later_row |= pF->pOnLater != 0;
    pF->pOnLater = pC;
    pF->hasValue = 0;
}

/* Looks at the effect of the instruction before pOp. */
static void rqAfter(Vdbe *p, struct db_sqlite_hook *pHook, RqFollower *pF, const Op *pOp)
{
    /* OP_SeekScan does the work of the next instruction, unless it continues with that one. */
    const Op *pPrior = pF->pPrior + (pF->pPrior->opcode == OP_SeekScan && pOp != pF->pPrior + 1);

    switch (pPrior->opcode) {
    case OP_Next: case OP_Prev:
        rqMoved(p, pHook, pF, pPrior);
        break;
    case OP_Rewind: case OP_Last: case OP_SeekLT: case OP_SeekLE: case OP_SeekGT: case OP_SeekGE:
    case OP_SeekRowid: /* they jump if there is no such row */
        if (pOp == pPrior + 1 || pOp != &p->aOp[pPrior->p2])
            rqMoved(p, pHook, pF, pPrior);
        break;
    case OP_IdxLT: case OP_IdxLE: case OP_IdxGT: case OP_IdxGE: /* they jump at the end of a range */
        if (pOp != pPrior + 1 && p->apCsr[pPrior->p1] == pF->pOnLater)
            pF->pOnLater = 0;
        break;
    }
}

static SQLITE_NOINLINE void rqFollow(Vdbe *p, struct db_sqlite_hook *pHook, RqFollower *pF,
                                     const Op *pOp)
{
    if (pF->pPrior)
        rqAfter(p, pHook, pF, pOp);
    pF->pPrior = pOp;
    switch (pOp->opcode) {
    case OP_Next: case OP_Prev: /* a value stays in its register, as for a bare column of an aggregate */
        if (p->apCsr[pOp->p1] == pF->pOnLater && !pF->hasValue)
            pF->pOnLater = 0;
        break;
    case OP_Count: /* it moves no cursor */
        if (rqStoredCursor(p, pOp->p1))
            pHook->has_used_later_row |= pHook->has_later_rows(pHook, p->apCsr[pOp->p1]->pgnoRoot);
        break;
    case OP_Delete:
        rqReportDeleted(p, pHook, pOp);
        break;
    case OP_OpenRead: case OP_OpenWrite: case OP_ReopenIdx:
        if (pHook->first_own)
            rqReportAllOvertaken(p->db, pHook);
        if (pOp->p3 == 0 && (Pgno)pOp->p2 != rqSequenceRoot(p->db))
            pHook->opened_trees |= (u64)1 << DB_TREE_BIT((Pgno)pOp->p2);
        break;
    case OP_Clear: /* a DELETE without a condition */
        pHook->opened_trees |= (u64)1 << DB_TREE_BIT((Pgno)pOp->p1);
        if (pOp->p2 == 0)
            rqReportCleared(p->db, pHook, (Pgno)pOp->p1);
        break;
    case OP_VFilter:
        if (pHook->first_own)
            rqReportAllOvertaken(p->db, pHook);
        if (p->apCsr[pOp->p1]->uc.pVCur->pVtab->pModule->xUpdate) /* unlike json_each() */
            pHook->has_used_later_row |= pHook->has_later_rows(pHook, DB_VIRTUAL_TABLES);
        break;
    }
    if (!pF->pOnLater)
        return;
    const RqRole role = rqRoleOf(p, pOp);
    if (role == RQ_USE) {
        pHook->has_used_later_row = 1;
        pF->pOnLater = 0;
    } else if (role != RQ_CONTROL) {
        pF->hasValue = role == RQ_VALUE;
    }
}

