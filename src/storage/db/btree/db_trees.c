/* db_trees.c — finds the records that a commit has changed, from its pages
 * (internals/programs.md, "Rows from pages").
 *
 * A page does not name its b-tree, and SQLite does not write the pages above a changed one. So a map has
 * the parent of each page before the commit. A page is *touched* if it, or a page below it, was written.
 *
 *   mark the touched pages ─► descend each tree after the commit, down to the untouched subtrees that it
 *   had before ─► descend it before the commit, down to those subtrees
 *
 * The two descents reach all records that can differ. The map of overflow pages needs all leaves to be read,
 * so it is made only when a written page is found neither in these records, nor among the free pages. */
#include "db_btree_int.h"

#include <rq/util/mem.h>

enum { DEPTH_MAX = 20 }; /* as in SQLite */
enum { FOLLOW_PAGES_MIN = 64, KEEP_BYTES = 64 * 1024 };

/* Values of node.parent beside page numbers, which have 30 bits. */
#define OF_OVERFLOW UINT32_C(0x80000000) /* added to the parent of an overflow page */
#define OF_ROOT UINT32_C(0x7FFFFFFF)

enum mark {
    MARK_TOUCHED = 1,
    MARK_SHARED = 2,     /* it is the top of an unchanged subtree or overflow chain */
    MARK_BEFORE = 4,     /* the descent before the commit has read it */
    MARK_AFTER = 8,      /* the other descent has */
    MARK_SAME_TREE = 16, /* with MARK_AFTER: it was in that tree before */
    MARK_EXPLAINED = 32, /* it is free, or in the overflow chain of a changed record */
    MARKS_END = 64,
};

struct node {
    uint32_t parent; /* 0: the page is in no tree */
    uint32_t marks;  /* added to the db_trees.round in which they were set */
};

struct link { /* a reference to a page */
    uint32_t page, parent;
    uint32_t depth;
};

struct db_trees {
    /* The map. */
    struct node *nodes; /* by page number; NULL: no state is known */
    uint32_t node_count;
    uint64_t sum; /* of that state */
    bool has_overflows;
    struct buf roots;        /* u32 */
    uint64_t read_pages;     /* to make the map */
    uint64_t followed_pages; /* written since the last db_trees_compare */
    /* The current comparison. */
    uint32_t round;   /* a multiple of MARKS_END; marks of earlier rounds do not count */
    struct buf stack; /* struct link */
    struct buf pages; /* u32; see struct db_tree_part */
    struct buf links; /* struct link: those after the commit that were seen */
    struct buf left;  /* u32: the pages of the descents before the commit */
};

static uint32_t marks_of(const struct db_trees *t, uint32_t page)
{
    const uint32_t marks = page < t->node_count ? t->nodes[page].marks - t->round : 0;

    return marks < MARKS_END ? marks : 0;
}

static void mark(struct db_trees *t, uint32_t page, uint32_t marks)
{
    ASSERT(page < t->node_count);
    t->nodes[page].marks = t->round + (marks_of(t, page) | marks);
}

static void number_add(struct buf *list, uint32_t number)
{
    (void)buf_append(list, &number, sizeof(number));
}

static uint32_t number_at(struct slice list, size_t i)
{
    uint32_t number;

    memcpy(&number, list.data + i * sizeof(number), sizeof(number));
    return number;
}

static size_t number_count(struct slice list)
{
    return list.len / sizeof(uint32_t);
}

/* ---- descending ------------------------------------------------------------------------------ */

static bool is_overflow(struct link l)
{
    return (l.parent & OF_OVERFLOW) != 0;
}

static void link_push(struct buf *list, struct link l)
{
    (void)buf_append(list, &l, sizeof(l));
}

static bool link_pop(struct buf *list, struct link *l)
{
    if (list->failed || buf_len(list) == 0)
        return false;
    const size_t len = buf_len(list) - sizeof(*l);
    memcpy(l, buf_slice(list).data + len, sizeof(*l));
    buf_truncate(list, len);
    return true;
}

static void descent_begin(struct db_trees *t, uint32_t root)
{
    buf_truncate(&t->stack, 0);
    link_push(&t->stack, (struct link){.page = root, .parent = OF_ROOT, .depth = 1});
}

/* Reads a page, and pushes its links so that the first child is popped first. p->bytes is not valid
 * afterwards, and p->type is 0 for an overflow page. Returns ERR_INVALID if the page is malformed. */
static int links_push(struct db_trees *t, const struct db_pages *file, struct link l,
                      struct db_btree_page *p)
{
    uint8_t bytes[WIRE_PAGE_BYTES];
    const int rc = file->read(file->ctx, l.page, bytes);

    *p = (struct db_btree_page){.type = 0};
    if (rc)
        return rc;
    if (is_overflow(l)) {
        if (get_be32(bytes))
            link_push(&t->stack, (struct link){get_be32(bytes), l.page | OF_OVERFLOW, l.depth});
        return t->stack.failed;
    }
    if (l.depth > DEPTH_MAX || !db_btree_page_get(p, bytes, l.page, file->usable))
        return ERR_INVALID;
    for (size_t i = db_btree_is_interior(p) ? p->cell_count + 1 : 0; i-- > 0;)
        link_push(&t->stack, (struct link){db_btree_child(p, i), l.page, l.depth + 1});
    for (size_t i = 0; t->has_overflows && p->type != DB_TABLE_INTERIOR && i < p->cell_count; i++) {
        const uint32_t overflow = db_btree_cell_get(p, i).overflow;
        if (overflow)
            link_push(&t->stack, (struct link){overflow, l.page | OF_OVERFLOW, l.depth});
    }
    return t->stack.failed;
}

/* ---- the map --------------------------------------------------------------------------------- */

static void map_drop(struct db_trees *t)
{
    mem_free(t->nodes);
    t->nodes = NULL;
    t->node_count = t->round = 0;
    t->read_pages = 0;
    buf_truncate(&t->roots, 0);
}

static int map_extend(struct db_trees *t, uint32_t page_count)
{
    if (page_count < t->node_count)
        return 0;
    const uint32_t count = page_count + page_count / 8 + 1;
    struct node *nodes = mem_realloc(t->nodes, mem_array_bytes(count, sizeof(*nodes)));
    if (!nodes)
        return ERR_NOMEM;
    memset(nodes + t->node_count, 0, (count - t->node_count) * sizeof(*nodes));
    t->nodes = nodes;
    t->node_count = count;
    return 0;
}

/* Malformed parts are left out, so that a program can still drop a damaged table. */
static int tree_map(struct db_trees *t, const struct db_pages *file, uint32_t root)
{
    uint32_t leaf_depth = UINT32_MAX;
    struct db_btree_page p;

    number_add(&t->roots, root);
    descent_begin(t, root);
    for (struct link l; link_pop(&t->stack, &l);) {
        if (!db_pages_have(file, l.page) || t->nodes[l.page].parent)
            continue;
        t->nodes[l.page].parent = l.parent;
        if (l.depth >= leaf_depth && !t->has_overflows)
            continue;
        t->read_pages++;
        const int rc = links_push(t, file, l, &p);
        if (rc && rc != ERR_INVALID)
            return rc;
        if (rc == 0 && !is_overflow(l) && !db_btree_is_interior(&p))
            leaf_depth = l.depth; /* all leaves of a tree have the same depth */
    }
    return t->stack.failed ? t->stack.failed : t->roots.failed;
}

static int map_read(struct db_trees *t, const struct db_comparison *c, bool with_overflows)
{
    const struct db_pages *file = &c->files[DB_BEFORE];

    map_drop(t);
    t->sum = file->sum;
    t->has_overflows = with_overflows;
    int rc = map_extend(t, file->count);
    for (size_t i = 0; rc == 0 && i < c->tree_count; i++)
        if (c->trees[i].roots[DB_BEFORE])
            rc = tree_map(t, file, c->trees[i].roots[DB_BEFORE]);
    if (rc)
        map_drop(t);
    return rc;
}

static bool map_is_of(const struct db_trees *t, const struct db_pages *file)
{
    return t->nodes && t->sum == file->sum && t->round < UINT32_MAX - 2 * MARKS_END;
}

/* Returns the root of the b-tree that had this page before the commit; 0: none. */
static uint32_t root_of(const struct db_trees *t, uint32_t page)
{
    for (int depth = 0; depth <= DEPTH_MAX && page != 0 && page < t->node_count; depth++) {
        if (t->nodes[page].parent == OF_ROOT)
            return page;
        page = t->nodes[page].parent;
    }
    return 0;
}

/* ---- comparing trees ------------------------------------------------------------------------- */

static void touch(struct db_trees *t, uint32_t page)
{
    while (page != 0 && page < t->node_count && !(marks_of(t, page) & MARK_TOUCHED)) {
        mark(t, page, MARK_TOUCHED);
        page = t->nodes[page].parent & ~OF_OVERFLOW;
    }
}

/* Returns true if the page had this role in this tree before the commit. An overflow chain has the same
 * meaning in each tree. */
static bool was_in(const struct db_trees *t, const struct db_tree *tree, struct link l)
{
    if (is_overflow(l))
        return (t->nodes[l.page].parent & OF_OVERFLOW) != 0;
    return tree->roots[DB_BEFORE] != 0 && root_of(t, l.page) == tree->roots[DB_BEFORE];
}

static void part_add(struct db_trees *t, struct db_tree_part *part, uint32_t number,
                     const struct db_btree_page *p)
{
    if (p->type == 0 || p->type == DB_TABLE_INTERIOR) /* these have no records */
        return;
    number_add(&t->pages, number);
    part->page_count++;
    part->record_count += p->cell_count;
}

static int descend_after(struct db_trees *t, const struct db_pages *file, struct db_tree *tree)
{
    struct db_btree_page p;

    tree->parts[DB_AFTER].first = number_count(buf_slice(&t->pages));
    descent_begin(t, tree->roots[DB_AFTER]);
    for (struct link l; link_pop(&t->stack, &l);) {
        if (!db_pages_have(file, l.page) || (marks_of(t, l.page) & (MARK_AFTER | MARK_SHARED)))
            return ERR_INVALID;
        const bool stays = was_in(t, tree, l);
        if (stays && !(marks_of(t, l.page) & MARK_TOUCHED)) {
            mark(t, l.page, MARK_SHARED);
            tree->shares_pages |= !is_overflow(l);
            if (t->nodes[l.page].parent != l.parent)
                link_push(&t->links, l);
            continue;
        }
        mark(t, l.page, stays ? MARK_AFTER | MARK_SAME_TREE : MARK_AFTER);
        link_push(&t->links, l);
        const int rc = links_push(t, file, l, &p);
        if (rc)
            return rc;
        part_add(t, &tree->parts[DB_AFTER], l.page, &p);
    }
    return t->stack.failed;
}

/* Like tree_map, it leaves out what is malformed. */
static int descend_before(struct db_trees *t, const struct db_pages *file, struct db_tree *tree)
{
    struct db_btree_page p;

    tree->parts[DB_BEFORE].first = number_count(buf_slice(&t->pages));
    descent_begin(t, tree->roots[DB_BEFORE]);
    for (struct link l; link_pop(&t->stack, &l);) {
        if (!db_pages_have(file, l.page) || (marks_of(t, l.page) & (MARK_BEFORE | MARK_SHARED)))
            continue;
        mark(t, l.page, MARK_BEFORE);
        number_add(&t->left, l.page);
        const int rc = links_push(t, file, l, &p);
        if (rc == 0)
            part_add(t, &tree->parts[DB_BEFORE], l.page, &p);
        else if (rc != ERR_INVALID)
            return rc;
    }
    return t->stack.failed;
}

static bool needs_descent(const struct db_trees *t, const struct db_tree *tree)
{
    const uint32_t root = tree->roots[DB_AFTER];

    return root != 0 && (root != tree->roots[DB_BEFORE] || (marks_of(t, root) & MARK_TOUCHED));
}

static int trees_descend(struct db_trees *t, struct db_comparison *c)
{
    int rc = map_extend(t, c->files[DB_AFTER].count);

    t->round += MARKS_END;
    buf_reset(&t->pages, KEEP_BYTES);
    buf_reset(&t->links, KEEP_BYTES);
    buf_reset(&t->left, KEEP_BYTES);
    for (size_t i = 0; rc == 0 && i < number_count(c->written); i++)
        touch(t, number_at(c->written, i));
    for (size_t i = 0; rc == 0 && i < c->tree_count; i++) {
        struct db_tree *tree = &c->trees[i];
        *tree = (struct db_tree){.roots = {tree->roots[DB_BEFORE], tree->roots[DB_AFTER]}};
        c->malformed = i;
        if (needs_descent(t, tree))
            rc = descend_after(t, &c->files[DB_AFTER], tree);
    }
    /* An overflow chain can move to another tree, so all shared pages must be known by now. */
    for (size_t i = 0; rc == 0 && i < c->tree_count; i++)
        if (needs_descent(t, &c->trees[i]))
            rc = descend_before(t, &c->files[DB_BEFORE], &c->trees[i]);
    return rc == 0 && (t->pages.failed || t->links.failed || t->left.failed) ? ERR_NOMEM : rc;
}

/* ---- comparing records ----------------------------------------------------------------------- */

/* Searches the record from cell *next of the other version of its page, and moves *next after it. */
static bool record_is_in(const struct db_record *r, const struct db_btree_page *other, size_t *next)
{
    const size_t len = r->cell.to - r->cell.content;

    for (size_t i = *next; i < other->cell_count; i++) {
        const struct db_btree_cell c = db_btree_cell_get(other, i);
        if (c.to - c.content == len && c.to <= other->usable &&
            memcmp(other->bytes + c.content, r->page->bytes + r->cell.content, len) == 0) {
            *next = i + 1;
            return true;
        }
        if (other->type == DB_TABLE_LEAF && c.rowid >= r->cell.rowid)
            break;
    }
    return false;
}

struct visit {
    const struct db_comparison *comparison;
    enum db_side side;
    int (*call)(void *ctx, const struct db_record *r);
    void *ctx;
};

static int page_visit(const struct db_trees *t, const struct visit *v, uint32_t number)
{
    const struct db_pages *file = &v->comparison->files[v->side];
    const struct db_pages *other_file = &v->comparison->files[DB_AFTER - v->side];
    uint8_t bytes[WIRE_PAGE_BYTES], other_bytes[WIRE_PAGE_BYTES];
    bool has_other = (marks_of(t, number) & MARK_SAME_TREE) && db_pages_have(other_file, number);
    struct db_btree_page page, other;
    size_t next = 0;

    int rc = file->read(file->ctx, number, bytes);
    if (rc == 0 && has_other)
        rc = other_file->read(other_file->ctx, number, other_bytes);
    if (rc || !db_btree_page_get(&page, bytes, number, file->usable))
        return rc;
    has_other = has_other && db_btree_page_get(&other, other_bytes, number, file->usable) &&
                other.type == page.type;
    for (size_t i = 0; rc == 0 && i < page.cell_count; i++) {
        const struct db_record r = {file, &page, db_btree_cell_get(&page, i)};
        if (r.cell.to > page.usable)
            rc = v->side == DB_AFTER ? ERR_INVALID : 0;
        else if (!has_other || !record_is_in(&r, &other, &next) ||
                 (marks_of(t, r.cell.overflow) & MARK_TOUCHED))
            rc = v->call(v->ctx, &r);
    }
    return rc;
}

int db_trees_visit(struct db_trees *t, const struct db_comparison *c, const struct db_tree *tree,
                   enum db_side side, int (*visit)(void *ctx, const struct db_record *r), void *ctx)
{
    const struct db_tree_part *part = &tree->parts[side];
    const struct visit v = {c, side, visit, ctx};
    int rc = 0;

    ASSERT(part->first + part->page_count <= number_count(buf_slice(&t->pages)));
    for (uint32_t i = 0; rc == 0 && i < part->page_count; i++)
        rc = page_visit(t, &v, number_at(buf_slice(&t->pages), part->first + i));
    return rc;
}

/* ---- written pages that the descents have not reached ---------------------------------------- */

/* fileformat2.html §1.8. The function does not know if the file has pointer maps. */
static bool has_place_of_pointer_map(const struct db_pages *file, uint32_t page)
{
    const uint32_t distance = (uint32_t)file->usable / 5 + 1;

    return (page - 2) % distance == 0 ||
           (page == FILE_LOCK_PAGE + 1 && (FILE_LOCK_PAGE - 2) % distance == 0);
}

struct explanation {
    struct db_trees *trees;
    const struct db_comparison *comparison;
    bool has_pointer_maps;
    size_t explained; /* so many of the first written pages */
};

static bool is_complete(struct explanation *e)
{
    const struct db_pages *file = &e->comparison->files[DB_AFTER];
    const struct slice written = e->comparison->written;

    for (; e->explained < number_count(written); e->explained++) {
        const uint32_t page = number_at(written, e->explained);
        const bool is_known =
            marks_of(e->trees, page) & (MARK_BEFORE | MARK_AFTER | MARK_EXPLAINED);
        if (!is_known && db_pages_have(file, page) &&
            !(e->has_pointer_maps && has_place_of_pointer_map(file, page)))
            return false;
    }
    return true;
}

/* Follows an overflow chain, or the trunks of the freelist with their leaves. */
static int list_explain(struct explanation *e, uint32_t first, bool is_freelist)
{
    const struct db_pages *file = &e->comparison->files[DB_AFTER];
    uint8_t bytes[WIRE_PAGE_BYTES];

    for (uint32_t page = first; db_pages_have(file, page) && !is_complete(e);
         page = get_be32(bytes)) {
        if (marks_of(e->trees, page) & MARK_EXPLAINED)
            break;
        mark(e->trees, page, MARK_EXPLAINED);
        const int rc = file->read(file->ctx, page, bytes);
        if (rc)
            return rc;
        const uint32_t leaf_count = is_freelist ? get_be32(bytes + 4) : 0;
        for (size_t i = 0; i < leaf_count && 12 + 4 * i <= file->usable; i++)
            if (db_pages_have(file, get_be32(bytes + 8 + 4 * i)))
                mark(e->trees, get_be32(bytes + 8 + 4 * i), MARK_EXPLAINED);
    }
    return 0;
}

static int chain_explain(void *ctx, const struct db_record *r)
{
    return list_explain(ctx, r->cell.overflow, false);
}

/* *found_all: false if a written page may be an overflow page of a record that seems unchanged. */
static int written_explain(struct db_trees *t, struct db_comparison *c, bool *found_all)
{
    const struct db_pages *file = &c->files[DB_AFTER];
    struct explanation e = {.trees = t, .comparison = c};
    uint8_t header[WIRE_PAGE_BYTES];

    *found_all = is_complete(&e);
    if (*found_all)
        return 0;
    int rc = file->read(file->ctx, 1, header);
    e.has_pointer_maps = rc == 0 && get_be32(header + FILE_AUTO_VACUUM_AT) != 0;
    for (size_t i = 0; rc == 0 && !t->has_overflows && i < c->tree_count && !is_complete(&e); i++) {
        c->malformed = i;
        rc = db_trees_visit(t, c, &c->trees[i], DB_AFTER, chain_explain, &e);
    }
    if (rc == 0)
        rc = list_explain(&e, get_be32(header + FILE_FREELIST_AT), true);
    *found_all = is_complete(&e);
    return rc;
}

/* ---- the calls ------------------------------------------------------------------------------- */

int db_trees_compare(struct db_trees *t, struct db_comparison *c)
{
    bool found_all = false;
    int rc = map_is_of(t, &c->files[DB_BEFORE]) ? 0 : map_read(t, c, false);

    t->followed_pages = 0;
    rc = rc ? rc : trees_descend(t, c);
    rc = rc ? rc : written_explain(t, c, &found_all);
    if (rc || found_all)
        return rc;
    /* Also if the map has overflow pages already: then it is damaged, or the page is in no use. */
    rc = map_read(t, c, true);
    return rc ? rc : trees_descend(t, c);
}

bool db_trees_follow(struct db_trees *t, struct db_comparison *c)
{
    const struct slice roots = buf_slice(&t->roots);

    ASSERT(c->tree_count == 0);
    if (!map_is_of(t, &c->files[DB_BEFORE]) || t->followed_pages > FOLLOW_PAGES_MIN + t->read_pages)
        return false;
    t->followed_pages += number_count(c->written);
    c->trees = mem_alloc(mem_array_bytes(roots.len / sizeof(uint32_t), sizeof(*c->trees)));
    for (; c->trees && c->tree_count < number_count(roots); c->tree_count++) {
        const uint32_t root = number_at(roots, c->tree_count);
        c->trees[c->tree_count] = (struct db_tree){.roots = {root, root}};
    }
    const bool has_followed = c->trees && trees_descend(t, c) == 0;
    mem_free(c->trees);
    c->trees = NULL;
    if (!has_followed)
        return false;
    for (size_t i = 0; i < number_count(buf_slice(&t->left)); i++)
        t->nodes[number_at(buf_slice(&t->left), i)].parent = 0;
    for (struct link l; link_pop(&t->links, &l);)
        t->nodes[l.page].parent = l.parent;
    t->sum = c->files[DB_AFTER].sum;
    return true;
}

struct db_trees *db_trees_create(void)
{
    struct db_trees *t = mem_zalloc(sizeof(*t));

    if (!t)
        return NULL;
    /* A page enters each list at most once, so the size of the file limits them. */
    buf_init(&t->roots, SIZE_MAX / 2);
    buf_init(&t->stack, SIZE_MAX / 2);
    buf_init(&t->pages, SIZE_MAX / 2);
    buf_init(&t->links, SIZE_MAX / 2);
    buf_init(&t->left, SIZE_MAX / 2);
    return t;
}

void db_trees_destroy(struct db_trees *t)
{
    if (!t)
        return;
    mem_free(t->nodes);
    buf_fini(&t->roots);
    buf_fini(&t->stack);
    buf_fini(&t->pages);
    buf_fini(&t->links);
    buf_fini(&t->left);
    mem_free(t);
}
