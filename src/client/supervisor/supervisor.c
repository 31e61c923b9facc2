/* supervisor.c — decides when the program runs. With --single:
 *
 *   standby ── lease granted ─► running ── the program exits ─► the command ends
 *      ▲                           │ the lease is lost, or not renewed for --single-timeout
 *      └── the tree has ended ◄────┘
 *
 * The host competes again only after the whole tree has ended, so no process of an earlier start can
 * write with a later token. Functions that return a status return CONTINUES unless the command ends. */
#include "supervisor_int.h"

#include <limits.h>
#include <rq/env_uv.h>
#include <rq/platform.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>

enum { CONTINUES = -1, CHECK_MS = 1000, KEEPER_EXIT_MS = 4000 };

static sigset_t signals_handled(void)
{
    static const int numbers[] = {SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2};
    sigset_t set;

    sigemptyset(&set);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        sigaddset(&set, numbers[i]);
    return set;
}

void supervisor_signals_block(bool blocked)
{
    const sigset_t handled = signals_handled();

    pthread_sigmask(blocked ? SIG_BLOCK : SIG_UNBLOCK, &handled, NULL);
}

/* ---- the start ------------------------------------------------------------------------------- */

static int options_read(struct supervisor *s, struct err_text *why)
{
    const struct supervisor_options *o = &s->config.options;
    int64_t ns;

    if (!o->single)
        return o->single_timeout ? err_set(why, ERR_INVALID, "--single-timeout needs --single") : 0;
    if (!wire_database_name_is_valid(slice_str(o->single)))
        return err_set(why, ERR_INVALID,
                       "--single needs a name of 1 to 63 lower case letters, digits, '-' and '_'");
    if (!*s->config.program)
        return err_set(why, ERR_INVALID, "--single needs a program; write it after --");
    if (http_duration_parse(slice_str(text_or(o->single_timeout, "10s")), &ns) ||
        (ns != 0 && ns < (int64_t)ENV_S_NS))
        return err_set(
            why, ERR_INVALID,
            "--single-timeout must be a duration with a unit, at least 1s, or 0 for no limit");
    s->timeout_ns = (uint64_t)ns;
    return 0;
}

static int keeper_fork(struct supervisor *s, struct err_text *why)
{
    int pair[2];

    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* in case the keeper is killed */
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair))
        return err_set(why, ERR_IO, "socketpair: %s", strerror(errno));
    s->keeper_socket = pair[0];
    const pid_t child = fork();
    if (child == 0) {
        supervisor_forked(s);
        keeper_run(&s->config, pair[1]);
        _exit(0);
    }
    const int rc = child < 0 ? err_set(why, ERR_IO, "fork: %s", strerror(errno)) : 0;
    s->keeper = rc ? 0 : child;
    (void)close(pair[1]);
    return rc;
}

int supervisor_create(const struct supervisor_config *config, struct supervisor **out,
                      struct err_text *why)
{
    struct supervisor *s = *out = mem_must_alloc(sizeof(*s));

    *s = (struct supervisor){
        .config = *config,
        .keeper_socket = -1,
        .signal_fd = -1,
        .event_fd = -1,
        .health = {.listener = -1, .respond = supervisor_report_respond, .ctx = s}};
    (void)signal(SIGCHLD, SIG_DFL);
    const int rc = options_read(s, why);
    return rc || !*config->program ? rc : keeper_fork(s, why);
}

void supervisor_forked(const struct supervisor *s)
{
    if (s->keeper_socket >= 0)
        (void)close(s->keeper_socket);
}

static void host_describe(struct supervisor *s)
{
    struct wire_host *h = &s->report.constant;
    const char *program = text_or(s->config.program[0], ""), *slash = strrchr(program, '/');
    char machine[HOST_NAME_MAX + 1] = "";

    h->id = env_random_u64(s->env) | 1;
    (void)gethostname(machine, sizeof(machine) - 1);
    (void)snprintf(h->name, sizeof(h->name), "%.46s (pid %d)", machine, getpid());
    (void)text_copy(h->program, sizeof(h->program), slice_str(slash ? slash + 1 : program));
    (void)text_copy(h->lease, sizeof(h->lease), slice_str(text_or(s->config.options.single, "")));
}

uint64_t supervisor_host_id(const struct supervisor *s)
{
    return s->report.constant.id;
}

/* Makes s->lease a new claim. Until it is granted, this process cannot write. */
static void claim_create(struct supervisor *s)
{
    client_http_token_set(WIRE_LEASE_NEVER_GRANTED);
    const int rc = client_lease_init(&s->lease, s->config.options.single, s->report.constant.name,
                                     env_random_u64(s->env) | 1);
    ASSERT(rc == 0); /* options_read has checked the name */
}

int supervisor_start(struct supervisor *s, struct env *env, pid_t helper, struct err_text *why)
{
    const struct supervisor_options *o = &s->config.options;
    const sigset_t handled = signals_handled();

    s->env = env;
    s->helper = helper;
    host_describe(s);
    s->signal_fd = signalfd(-1, &handled, SFD_NONBLOCK | SFD_CLOEXEC);
    s->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (s->signal_fd < 0 || s->event_fd < 0)
        return err_set(why, ERR_IO, "cannot wait for events: %s", strerror(errno));
    if (o->single)
        claim_create(s);
    return o->health_addr ? health_server_listen(&s->health, o->health_addr, why) : 0;
}

/* ---- the program and its lease --------------------------------------------------------------- */

/* If the keeper has ended, keeper_receive notices that. */
static void keeper_send(const struct supervisor *s, const struct keeper_order *order)
{
    (void)PLATFORM_RETRY(send(s->keeper_socket, order, sizeof(*order), MSG_NOSIGNAL));
}

static void program_start(struct supervisor *s, uint64_t deadline_ns)
{
    ASSERT(s->tree == TREE_NONE);
    s->tree = TREE_RUNNING;
    s->deadline_ns = deadline_ns;
    s->starts++;
    keeper_send(s, &(struct keeper_order){
                       .kind = KEEPER_START, .deadline_ns = deadline_ns, .lease = s->lease});
}

/* Returns until when the program may run. */
static uint64_t deadline_of(const struct supervisor *s)
{
    if (s->lease.state != CLIENT_LEASE_HELD)
        return 0;
    return s->timeout_ns ? s->lease.confirmed_ns + s->timeout_ns : UINT64_MAX;
}

/* Lets a standby start. event: what has happened to the program. */
static void lease_abandon(struct supervisor *s, const char *event)
{
    const bool is_lost = s->lease.state == CLIENT_LEASE_LOST;

    env_warn(s->env, s->config.command, "the program %s, because the lease %s %s: %s", event,
             s->config.options.single, is_lost ? "was lost" : "was not renewed in time",
             is_lost || s->lease.failures > 0 ? s->lease.error.text
                                              : "this host or the cluster has paused");
    s->logged.text[0] = '\0';
    s->losses++;
    lease_thread_release(&s->lease_thread);
    if (s->config.set_active)
        s->config.set_active(s->config.ctx, false);
}

static void standby_resume(struct supervisor *s)
{
    claim_create(s);
    lease_thread_restart(&s->lease_thread, &s->lease);
}

static int lease_follow(struct supervisor *s)
{
    s->lease = lease_thread_get(&s->lease_thread);
    const uint64_t deadline_ns = deadline_of(s), now_ns = client_http_now_ns();

    if (s->lease.state == CLIENT_LEASE_REFUSED) {
        env_error(s->env, s->config.command, "the cluster refuses the lease %s: %s",
                  s->config.options.single, s->lease.error.text);
        return SUPERVISOR_FAILED;
    }
    if (s->tree == TREE_KILLED)
        return CONTINUES;
    if (s->tree == TREE_RUNNING) {
        s->deadline_ns = deadline_ns;
        keeper_send(s, &(struct keeper_order){.kind = KEEPER_DEADLINE, .deadline_ns = deadline_ns});
    } else if (client_lease_is_confirmed(&s->lease, now_ns) && now_ns < deadline_ns) {
        if (s->config.set_active)
            s->config.set_active(s->config.ctx, true);
        client_http_token_set(s->lease.token);
        program_start(s, deadline_ns);
    } else if (s->lease.state == CLIENT_LEASE_LOST) { /* this process has paused after the grant */
        lease_abandon(s, "is not started");
        standby_resume(s);
    }
    supervisor_report_lease(s);
    return CONTINUES;
}

/* A program may exit because its write was refused, before the lease thread learns of the loss. So
 * this waits for the result of a request that begins after the exit. */
static bool lease_was_lost(struct supervisor *s)
{
    const uint64_t began_ns = client_http_now_ns();

    while (s->lease.state == CLIENT_LEASE_HELD && s->lease.confirmed_ns < began_ns &&
           client_http_now_ns() < began_ns + 2 * WIRE_LEASE_ATTEMPT_MS * ENV_MS_NS) {
        (void)poll(NULL, 0, 5);
        s->lease = lease_thread_get(&s->lease_thread);
    }
    return !client_lease_is_confirmed(&s->lease, client_http_now_ns());
}

static int keeper_receive(struct supervisor *s)
{
    int status;

    if (recv(s->keeper_socket, &status, sizeof(status), 0) != sizeof(status)) {
        env_error(s->env, s->config.command,
                  "the process rq-keeper has ended, so the program and this command end too");
        (void)process_tree_kill(s->helper);
        s->keeper = 0;
        return SUPERVISOR_FAILED;
    }
    ASSERT(s->tree != TREE_NONE);
    if (status == KEEPER_KILLS) {
        s->tree = TREE_KILLED;
        lease_abandon(s, "is killed");
        return CONTINUES;
    }
    const bool was_killed = s->tree == TREE_KILLED;
    s->tree = TREE_NONE;
    if (!s->config.options.single || s->was_told_to_stop || status == 0)
        return status == KEEPER_EXPIRED ? 128 + SIGKILL : status;
    if (status != KEEPER_EXPIRED && !lease_was_lost(s))
        return status;
    if (!was_killed)
        lease_abandon(s, "has ended");
    standby_resume(s);
    return CONTINUES;
}

/* ---- the loop -------------------------------------------------------------------------------- */

static void children_reap(struct supervisor *s)
{
    for (;;) {
        siginfo_t child = {0};
        if (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) || child.si_pid == 0 ||
            child.si_pid == s->helper || child.si_pid == s->keeper)
            return;
        (void)waitpid(child.si_pid, NULL, 0);
    }
}

static int signal_receive(struct supervisor *s)
{
    struct signalfd_siginfo info;

    if (read(s->signal_fd, &info, sizeof(info)) != sizeof(info))
        return CONTINUES;
    const int number = (int)info.ssi_signo;
    const bool stops = number == SIGTERM || number == SIGINT || number == SIGQUIT;
    if (number == SIGCHLD) {
        children_reap(s);
        s->check_ns = 0;
    } else if (s->tree != TREE_NONE) {
        s->was_told_to_stop |= stops;
        /* A terminal sends the signals of its keys to the program too. */
        if (info.ssi_code != SI_KERNEL || number == SIGHUP)
            keeper_send(s, &(struct keeper_order){.kind = KEEPER_SIGNAL, .signal = number});
    } else if (stops || (number == SIGHUP && !*s->config.program)) {
        return 0; /* a standby ignores SIGHUP, which tells many programs to reload */
    }
    return CONTINUES;
}

static int events_handle(struct supervisor *s)
{
    enum { SIGNALS, KEEPER, LEASE, HEALTH, COUNT = HEALTH + HEALTH_POLL_COUNT };
    struct pollfd fds[COUNT] = {[SIGNALS] = {.fd = s->signal_fd, .events = POLLIN},
                                [KEEPER] = {.fd = s->keeper_socket, .events = POLLIN},
                                [LEASE] = {.fd = s->event_fd, .events = POLLIN}};
    eventfd_t count;

    health_server_watch(&s->health, fds + HEALTH);
    (void)poll(fds, COUNT, CHECK_MS);
    if (fds[SIGNALS].revents)
        return signal_receive(s);
    if (fds[KEEPER].revents)
        return keeper_receive(s);
    if (fds[LEASE].revents && eventfd_read(s->event_fd, &count) == 0)
        return lease_follow(s);
    health_server_serve(&s->health, fds + HEALTH);
    return CONTINUES;
}

int supervisor_run(struct supervisor *s)
{
    const struct supervisor_config *c = &s->config;
    int status = CONTINUES;
    struct err_text why;

    s->report.state = supervisor_report_state(s);
    int rc = host_report_start(&s->report, c, &why);
    if (rc == 0 && c->options.single)
        rc = lease_thread_start(&s->lease_thread, c->remote, &s->lease, s->event_fd, &why);
    if (rc) {
        env_error(s->env, c->command, "%s", why.text);
        return SUPERVISOR_FAILED;
    }
    platform_notify_service_manager("READY=1");
    if (*c->program && !c->options.single)
        program_start(s, UINT64_MAX);
    while (status == CONTINUES) {
        status = events_handle(s);
        s->report.state = supervisor_report_state(s);
        if (status == CONTINUES && c->check && client_http_now_ns() >= s->check_ns) {
            s->check_ns = client_http_now_ns() + CHECK_MS * ENV_MS_NS;
            status = c->check(c->ctx);
        }
    }
    s->has_failed = c->options.single && status != 0 && !s->was_told_to_stop;
    return status;
}

/* ---- the end --------------------------------------------------------------------------------- */

/* The wait has a limit, because a killed process cannot end during its call to a mount. */
static void keeper_await(struct supervisor *s)
{
    if (s->keeper && poll(&(struct pollfd){.fd = s->keeper_socket}, 1, KEEPER_EXIT_MS) == 1) {
        (void)waitpid(s->keeper, NULL, 0);
        s->keeper = 0;
    }
}

void supervisor_stop(struct supervisor *s)
{
    if (!s)
        return;
    health_server_close(&s->health);
    if (s->keeper)
        (void)shutdown(s->keeper_socket, SHUT_WR);
    keeper_await(s);
    lease_thread_stop(&s->lease_thread);
    host_report_stop(&s->report, !s->has_failed);
}

void supervisor_destroy(struct supervisor *s)
{
    if (!s)
        return;
    ASSERT(!s->lease_thread.client);
    keeper_await(s);
    const int fds[] = {s->keeper_socket, s->signal_fd, s->event_fd};
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++)
        if (fds[i] >= 0)
            (void)close(fds[i]);
    mem_free(s);
}

int supervisor_main(const struct supervisor_config *config)
{
    const struct env_uv_config for_log = {.log.level = ENV_LOG_INFO, .read_threads = 1};
    struct supervisor *s;
    struct env *env = NULL;
    struct err_text why;
    int rc = supervisor_create(config, &s, &why);

    supervisor_signals_block(true);
    rc = rc ? rc : env_uv_create(&for_log, &env, &why);
    rc = rc ? rc : supervisor_start(s, env, 0, &why);
    if (rc)
        (void)fprintf(stderr, "rqlite %s: %s\n", config->command, why.text);
    const int status = rc ? SUPERVISOR_FAILED : supervisor_run(s);
    supervisor_stop(s);
    supervisor_destroy(s);
    if (env)
        env_uv_destroy(env);
    return status;
}
