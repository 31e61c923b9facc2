/* sim_exchange.c — reads exchanges line by line, sends their requests and compares the responses
 * (sim_exchange.h). */
#include "sim_exchange.h"
#include <ctype.h>
#include <rq/util/assert.h>
#include <stdlib.h>

enum { PAUSE_MS = 50 };

/* ---- lines ----------------------------------------------------------------------------------- */

static const char *line_after(const char *line)
{
    line += strcspn(line, "\n");
    return line + (*line == '\n');
}

static const char *line_peek(const struct sim_player *p)
{
    return p->next + strspn(p->next, " ");
}

/* The result is valid until the next call. */
static const char *line_take(struct sim_player *p)
{
    const char *line = line_peek(p);
    struct sim_text once = {0};
    char now[24];

    (void)snprintf(now, sizeof(now), "%lld",
                   (long long)(host_wall_ns(p->sim->servers[0].host) / (int64_t)ENV_S_NS));
    sim_names_set(&p->names, slice_str("now"), slice_str(now));
    p->next = line_after(line);
    sim_text_truncate(&p->line, 0);
    /* Twice, because a definition can have a name that got its value later. */
    sim_notation_expand(&p->names, slice_of(line, strcspn(line, "\n")), &once);
    sim_notation_expand(&p->names, sim_text_slice(&once), &p->line);
    sim_text_free(&once);
    return sim_text_str(&p->line);
}

/* Takes the next line if it begins with the word, and returns its rest; otherwise NULL. */
static const char *line_take_if(struct sim_player *p, const char *word)
{
    return sim_word_skip(line_peek(p), word) ? sim_word_skip(line_take(p), word) : NULL;
}

static bool header_follows(const struct sim_player *p)
{
    const size_t len = strcspn(line_peek(p), " \n");

    return len > 0 && line_peek(p)[len - 1] == ':' && !sim_word_skip(p->next, "on:") &&
           !sim_word_skip(p->next, "source:");
}

/* Ends the current line at " | ", and returns what follows; NULL: it has no such mark. */
static const char *line_split(struct sim_player *p)
{
    char *mark = strstr(p->line.data, " | ");

    if (!mark)
        return NULL;
    *mark = '\0';
    return mark + 3;
}

static bool line_lists(const char *line, const char *word)
{
    for (; *line && *line != '\n'; line += strcspn(line, " \n"), line += *line == ' ')
        if (sim_word_skip(line, word))
            return true;
    return false;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void body_add(struct sim_player *p, const char *text, struct sim_text *body)
{
    const struct sim_text *kept =
        *text == '@' ? sim_names_get(&p->names, slice_str(text + 1)) : NULL;

    sim_text_put(body, kept ? sim_text_slice(kept) : slice_str(""));
    if (!kept)
        sim_notation_bytes(text, body);
}

static void connection_prepare(struct sim_player *p)
{
    struct sim_server *v = p->to ? p->to : sim_player_server(p, "self");

    if (!p->is_numbered)
        p->connection = &p->usual[v->at];
    if (!p->connection->server || p->connection->ended)
        sim_connection_open(p->connection, v);
    p->is_numbered = false;
    p->to = NULL;
    sim_text_truncate(&p->request, 0);
}

static void raw_send(struct sim_player *p)
{
    connection_prepare(p);
    for (;;) {
        for (const char *text; (text = line_take_if(p, "|"));)
            body_add(p, text, &p->request);
        sim_connection_send(p->connection, sim_text_slice(&p->request));
        sim_text_truncate(&p->request, 0);
        if (!line_take_if(p, "pause"))
            return;
        (void)sim_go(p->sim, PAUSE_MS * ENV_MS_NS, NULL);
    }
}

static bool names_database(const char *request)
{
    const char *path = request + strcspn(request, "/");

    return strncmp(path, "/databases", strlen("/databases")) == 0 ||
           strncmp(path, "/v1/namespaces", strlen("/v1/namespaces")) == 0 ||
           strstr(request, "X-Namespace: ");
}

static void request_send(struct sim_player *p)
{
    struct sim_text body = {0}, omitted = {0};
    const char *text = line_split(p), *lease = sim_word_skip(p->line.data, "lease");
    char length[24];

    connection_prepare(p);
    if (lease)
        sim_player_lease_encode(p, lease, &p->request, &body);
    else
        sim_notation_bytes(p->line.data, &p->request);
    sim_text_add(&p->request, " HTTP/1.1\r\n%s",
                 sim_text_str(p->headers.len ? &p->headers : &p->always));
    sim_text_truncate(&p->headers, 0);
    if (text)
        body_add(p, text, &body);
    for (;;) {
        if ((text = line_take_if(p, "|"))) {
            body_add(p, text, &body);
        } else if ((text = line_take_if(p, "no"))) {
            sim_text_add(&omitted, "%s: ", text);
        } else if (header_follows(p)) {
            sim_notation_bytes(line_take(p), &p->request);
            sim_text_add(&p->request, "\r\n");
        } else {
            break;
        }
    }
    if (p->database.len > 0 && !names_database(p->request.data))
        sim_text_add(&p->request, "X-Namespace: %s\r\n", p->database.data);
    (void)snprintf(length, sizeof(length), "%zu", body.len);
    const char *const defaults[][2] = {{"Host: ", p->connection->server->api_addr},
                                       {"Accept: ", "*/*"},
                                       {"Content-Length: ", length},
                                       {"Content-Type: ", "application/x-www-form-urlencoded"}};
    for (size_t i = 0; i < (body.data ? 4 : 2); i++)
        if (!strstr(sim_text_str(&p->request), defaults[i][0]) &&
            !strstr(sim_text_str(&omitted), defaults[i][0]))
            sim_text_add(&p->request, "%s%s\r\n", defaults[i][0], defaults[i][1]);
    sim_text_add(&p->request, "\r\n");
    sim_text_put(&p->request, sim_text_slice(&body));
    sim_connection_send(p->connection, sim_text_slice(&p->request));
    sim_text_free(&body);
    sim_text_free(&omitted);
}

/* ---- responses ------------------------------------------------------------------------------- */

static bool header_matches(struct sim_player *p, const char *line)
{
    const size_t len = strcspn(line, ":");
    const struct slice value = sim_response_header(&p->response, slice_of(line, len));

    return value.data && sim_notation_match(&p->names, line + len + 2, value, NULL);
}

static bool is_in_time(const struct sim_player *p, const char *range)
{
    const uint64_t ns = world_now_ns(p->sim->world) - p->connection->sent_ns;

    return ns >= sim_player_duration(range) &&
           ns <= sim_player_duration(range + strcspn(range, " "));
}

/* Takes the lines after a status, up to the first that is not true of the response, and returns
 * false if there is one. Appends the lines of the expected body to *body. */
static bool properties_hold(struct sim_player *p, struct sim_text *body)
{
    struct sim_response *r = &p->response;
    struct sim_connection *c = p->connection;
    const char *text;
    size_t end;

    for (bool holds = true; holds;) {
        if ((text = line_take_if(p, "|")))
            sim_text_put(body, slice_str(text));
        else if ((text = line_take_if(p, "has")))
            holds = sim_notation_match(&p->names, text, sim_text_slice(&r->body), &end);
        else if ((text = line_take_if(p, "lacks")))
            holds = !sim_notation_match(&p->names, text, sim_text_slice(&r->body), &end);
        else if ((text = line_take_if(p, "no")))
            holds = !sim_response_header(r, slice_str(text)).data;
        else if ((text = line_take_if(p, "keep")))
            sim_names_set(&p->names, slice_str(text), sim_text_slice(&r->body));
        else if ((text = line_take_if(p, "takes")))
            holds = is_in_time(p, text);
        else if (line_take_if(p, "gunzip"))
            holds = sim_text_gunzip(&r->body);
        else if (line_take_if(p, "closed"))
            holds = !sim_connection_wait(c, c->sent_ns + SIM_RESPONSE_LIMIT_NS) && c->ended &&
                    c->in.len == 0;
        else if (header_follows(p))
            holds = header_matches(p, line_take(p));
        else
            return true;
    }
    return false;
}

/* The next line is a status. A difference is reported from the time end_ns on. */
static bool response_matches(struct sim_player *p, uint64_t end_ns)
{
    struct sim_response *r = &p->response;
    struct sim_text body = {0};
    char status[16], what[64];

    const bool of_head = sim_word_skip(sim_text_str(&p->request), "HEAD") != NULL;
    const bool whole = sim_connection_response(p->connection, of_head, r);
    const uint64_t now_ns = world_now_ns(p->sim->world);
    world_trace(p->sim->world, "answer script: %d %.4000s", r->status, sim_text_str(&r->body));
    (void)snprintf(status, sizeof(status), "%d", r->status);
    (void)snprintf(what, sizeof(what), "%s %d after %.3f s",
                   whole ? "status" : "incomplete response", r->status,
                   (double)(now_ns - p->connection->sent_ns) / 1e9);
    const char *statuses = line_take(p), *text = line_split(p);
    if (text)
        sim_text_put(&body, slice_str(text));
    if (text && sim_word_skip(text, "lease"))
        sim_player_lease_decode(&r->body);
    const bool holds = whole && line_lists(statuses, status) && properties_hold(p, &body);
    const bool matches =
        holds &&
        (!body.data || sim_notation_match(&p->names, body.data, sim_text_slice(&r->body), NULL));
    if (!matches && now_ns >= end_ns)
        sim_player_fail(p, what, sim_text_str(holds ? &body : &p->line),
                        sim_text_str(!holds && isupper(p->line.data[0]) ? &r->head : &r->body));
    sim_text_free(&body);
    return matches;
}

static void response_expect(struct sim_player *p, const char *status_line)
{
    const uint64_t end_ns = world_now_ns(p->sim->world) + p->within_ns;

    ASSERT(p->connection && p->connection->server);
    sim_evaluated(p->sim, SIM_C18);
    p->within_ns = 0;
    p->is_numbered = false;
    for (p->next = status_line;
         !response_matches(p, end_ns) && !p->failed && !p->sim->result->violated;
         p->next = status_line) {
        (void)sim_go(p->sim, PAUSE_MS * ENV_MS_NS, NULL);
        sim_connection_open(p->connection, p->connection->server);
        sim_connection_send(p->connection, sim_text_slice(&p->request));
    }
    if (header_matches(p, "Connection: close"))
        sim_connection_close(p->connection);
}

/* ---- exchanges ------------------------------------------------------------------------------- */

static bool exchange_continues(const struct sim_player *p)
{
    return *p->next && *p->next != '[' && !sim_word_skip(p->next, "on:") &&
           !sim_word_skip(p->next, "source:");
}

static void lines_play(struct sim_player *p)
{
    while (exchange_continues(p) && !p->failed && !p->sim->result->violated) {
        const char *start = p->next, *line = line_take(p);
        if (sim_word_skip(line, "on") && !line_lists(line, p->stage))
            return;
        if (!*line || *line == '#' || sim_word_skip(line, "on") || sim_word_skip(line, "row"))
            continue;
        if (isdigit(*line))
            response_expect(p, start);
        else if (isupper(*line) || sim_word_skip(line, "lease"))
            request_send(p);
        else if (sim_word_skip(line, "raw"))
            raw_send(p);
        else if (!sim_player_command(p, line))
            sim_player_fail(p, "the file", "a known kind of line", line);
    }
}

/* After a difference the usual connections may have unread responses. */
static void exchange_end(struct sim_player *p, bool closes_all)
{
    for (size_t i = 0; i < SIM_NUMBERED_CONNECTIONS; i++)
        sim_connection_close(&p->numbered[i]);
    for (size_t i = 0; closes_all && i < sizeof(p->usual) / sizeof(p->usual[0]); i++)
        sim_connection_close(&p->usual[i]);
    sim_text_free(&p->always);
    p->failed = false;
}

/* Gives each name of the line `names` its cell of the row. */
static void row_bind(struct sim_player *p, const char *names, const char *row)
{
    while (*names != '\n') {
        const char *mark = strstr(row, " | ");
        const size_t len = mark ? (size_t)(mark - row) : strlen(row);
        const size_t name_len = strcspn(names, " \n");
        sim_names_set(&p->names, slice_of(names, name_len), slice_trim(slice_of(row, len)));
        names += name_len + strspn(names + name_len, " |");
        row += len + (mark ? 3 : 0);
    }
}

static void exchange_play(struct sim_player *p)
{
    const char *names = sim_word_skip(line_peek(p), "for");

    if (!names) {
        lines_play(p);
        exchange_end(p, p->failed);
        return;
    }
    p->next = line_after(p->next);
    for (const char *row = p->next, *cells; (cells = line_take_if(p, "row")); row = p->next) {
        row_bind(p, names, cells);
        lines_play(p);
        if (p->failed)
            (void)fprintf(stderr, "%.*s\n", (int)strcspn(row, "\n"), row);
        exchange_end(p, p->failed);
        p->next = line_after(row);
    }
}

/* The files deviations.txt list the exchanges whose responses differ on purpose. */
static bool deviates(const struct sim_player *p, const char *title)
{
    const size_t len = strcspn(++title, "]");

    for (const struct sim_exchange_file *f = sim_exchange_files; f->path; f++)
        for (const char *line = (const char *)f->text; *line && strstr(f->path, "deviations");
             line = line_after(line))
            if (strncmp(line, title, len) == 0 &&
                (line[len] == ' ' || (line[len] == '@' && sim_word_skip(line + len + 1, p->stage))))
                return true;
    return false;
}

void sim_player_play(struct sim_player *p, const char *path, const char *text)
{
    bool on_stage = false;

    p->path = path;
    for (p->text = p->next = text; *p->next;) {
        const char *line = p->next;
        p->next = line_after(line);
        if (sim_word_skip(line, "on:"))
            on_stage = line_lists(line, p->stage) || line_lists(line, "all");
        if (*line != '[' || !on_stage)
            continue;
        p->deviates = deviates(p, line);
        exchange_play(p);
        p->deviates = false;
    }
    p->text = p->next = NULL;
}

void sim_player_run(struct sim_player *p, const char *fmt, ...)
{
    char text[32768];
    va_list args;

    va_start(args, fmt);
    const size_t len = (size_t)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    ASSERT(len < sizeof(text));
    p->path = p->stage;
    p->text = p->next = text;
    lines_play(p);
    p->text = p->next = NULL;
}

void sim_player_init(struct sim_player *p, struct sim *s, const char *stage)
{
    *p = (struct sim_player){.sim = s, .stage = stage, .path = stage};
    world_stream_init(s->world, &p->rng, "player", 0);
    sim_names_set(&p->names, slice_str("database"), slice_str(WIRE_DEFAULT_DATABASE));
}

void sim_player_fini(struct sim_player *p)
{
    if (p->failures > 0)
        sim_violate(p->sim, SIM_C18, "difference 1 of %u: %s", p->failures, p->first_failure.text);
    exchange_end(p, true);
    sim_names_free(&p->names);
    sim_text_free(&p->flags);
    sim_text_free(&p->database);
    if (p->copy)
        sim_disk_destroy(p->copy);
    sim_text_free(&p->line);
    sim_text_free(&p->headers);
    sim_text_free(&p->request);
    sim_response_free(&p->response);
}
