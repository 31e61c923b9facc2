/* objstore_xml.c — reads the texts of elements from the responses of S3 and STS, with Expat. */
#include "objstore_int.h"

#if RQ_HAS_OBJECT_STORES

#include <expat.h>
#include <limits.h>

struct search {
    XML_Parser parser;
    void (*visit)(void *ctx, const char *name, struct slice text);
    void *ctx;
    bool inside; /* the last tag was a start tag */
    struct buf text;
};

static void on_start(void *ctx, const char *name, const char **attributes)
{
    struct search *s = ctx;

    (void)name, (void)attributes;
    s->inside = true;
    buf_truncate(&s->text, 0);
}

static void on_text(void *ctx, const char *text, int len)
{
    struct search *s = ctx;

    if (s->inside && buf_append(&s->text, text, (size_t)len))
        (void)XML_StopParser(s->parser, XML_FALSE);
}

static void on_end(void *ctx, const char *name)
{
    struct search *s = ctx;

    if (!s->text.failed)
        s->visit(s->ctx, name, s->inside ? buf_slice(&s->text) : slice_str(""));
    s->inside = false;
}

/* No server sends one, and only a DOCTYPE can define entities. */
static void on_doctype(void *ctx, const char *name, const char *system, const char *public,
                       int internal)
{
    const struct search *s = ctx;

    (void)name, (void)system, (void)public, (void)internal;
    (void)XML_StopParser(s->parser, XML_FALSE);
}

bool objstore_xml_all(struct slice xml,
                      void (*visit)(void *ctx, const char *name, struct slice text), void *ctx)
{
    static const XML_Memory_Handling_Suite memory = {mem_alloc, mem_realloc, mem_free};
    struct search s = {.visit = visit, .ctx = ctx};

    /* Expat would refuse white space before the declaration. */
    while (xml.len > 0 && xml.data[0] <= ' ')
        xml = slice_of(xml.data + 1, xml.len - 1);
    s.parser = xml.len > 0 && xml.len <= INT_MAX ? XML_ParserCreate_MM(NULL, &memory, NULL) : NULL;
    if (!s.parser)
        return false;
    buf_init(&s.text, OBJSTORE_ANSWER_MAX);
    XML_SetUserData(s.parser, &s);
    XML_SetElementHandler(s.parser, on_start, on_end);
    XML_SetCharacterDataHandler(s.parser, on_text);
    XML_SetStartDoctypeDeclHandler(s.parser, on_doctype);
    bool valid =
        XML_Parse(s.parser, (const char *)xml.data, (int)xml.len, XML_TRUE) == XML_STATUS_OK;
    XML_ParserFree(s.parser);
    buf_fini(&s.text);
    return valid;
}

#else

#include <rq/util/assert.h>

/* objstore_parse refuses the stores that answer in XML. */
bool objstore_xml_all(struct slice xml,
                      void (*visit)(void *ctx, const char *name, struct slice text), void *ctx)
{
    (void)xml, (void)visit, (void)ctx;
    UNREACHABLE();
}

#endif

struct filter {
    const char *name;
    struct objstore_visitor visitor;
};

static void element_filter(void *ctx, const char *name, struct slice text)
{
    const struct filter *f = ctx;

    if (strcmp(name, f->name) == 0)
        f->visitor.visit(f->visitor.ctx, text);
}

bool objstore_xml_each(struct slice xml, const char *name,
                       void (*visit)(void *ctx, struct slice text), void *ctx)
{
    return objstore_xml_all(xml, element_filter, &(struct filter){name, {visit, ctx}});
}

struct first {
    struct arena *arena;
    const char *text;
};

static void first_keep(void *ctx, struct slice text)
{
    struct first *f = ctx;

    if (!f->text && text.len > 0)
        f->text = arena_dup(f->arena, text.data, text.len);
}

const char *objstore_xml(struct slice xml, const char *name, struct arena *a)
{
    struct first f = {.arena = a};

    (void)objstore_xml_each(xml, name, first_keep, &f);
    return f.text ? f.text : "";
}
