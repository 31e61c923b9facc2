/* keeper.c — the parent process of the program. It ends the program's process tree even if the
 * supervisor is killed or stopped. It has one thread, so it can fork for each start, and it has none of
 * the descriptors that the supervisor opens later. */
#include "supervisor_int.h"

#include <sys/prctl.h>
#include <sys/signalfd.h>

struct keeper {
    const struct supervisor_config *config;
    int socket;
    pid_t process_group; /* of the supervisor; 0: it is outside of this PID namespace */
    sigset_t mask;       /* the signals that were blocked when the command started */
    pid_t program;       /* 0: none */
    uint64_t deadline_ns;
    struct client_lease lease; /* of the last start */
};

/* Returns only after a failure, with the exit status. */
static int program_execute(const struct keeper *k, pid_t keeper)
{
    const struct supervisor_config *c = k->config;
    struct err_text why;

    (void)close(k->socket);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != keeper)
        return SUPERVISOR_FAILED;
    if (k->process_group) /* for the terminal */
        (void)setpgid(0, k->process_group);
    pthread_sigmask(SIG_SETMASK, &k->mask, NULL);
    if (c->prepare(c->ctx, k->lease.token, &why)) {
        (void)fprintf(stderr, "rqlite %s: %s\n", c->command, why.text);
        return SUPERVISOR_FAILED;
    }
    execvp(*c->program, c->program);
    (void)fprintf(stderr, "rqlite %s: %s: %s\n", c->command, *c->program, strerror(errno));
    return SUPERVISOR_NOT_STARTED;
}

static void tree_end(struct keeper *k, int status)
{
    if (k->program > 0)
        (void)kill(k->program, SIGKILL);
    k->program = 0;
    if (!process_tree_kill(0))
        (void)fprintf(stderr,
                      "rqlite %s: a process of the program still runs: it belongs to another "
                      "user, or /proc does not show it\n",
                      k->config->command);
    (void)send(k->socket, &status, sizeof(status), MSG_NOSIGNAL);
}

static void program_start(struct keeper *k)
{
    const pid_t self = getpid();

    ASSERT(k->program == 0);
    k->program = fork();
    if (k->program == 0)
        _exit(program_execute(k, self));
    if (k->program < 0) {
        (void)fprintf(stderr, "rqlite %s: fork: %s\n", k->config->command, strerror(errno));
        tree_end(k, SUPERVISOR_NOT_STARTED);
    }
}

/* Executes the orders that have arrived. Returns false if the socket was closed. */
static bool orders_execute(struct keeper *k)
{
    struct keeper_order order;
    ssize_t got;

    while ((got = recv(k->socket, &order, sizeof(order), MSG_DONTWAIT)) == sizeof(order)) {
        switch (order.kind) {
        case KEEPER_START:
            k->lease = order.lease;
            k->deadline_ns = order.deadline_ns;
            program_start(k);
            break;
        case KEEPER_DEADLINE:
            k->deadline_ns = order.deadline_ns;
            break;
        case KEEPER_SIGNAL:
            if (k->program)
                (void)kill(k->program, order.signal);
            break;
        }
    }
    return got < 0 && errno == EAGAIN;
}

static void children_reap(struct keeper *k)
{
    int status;

    for (pid_t child; (child = waitpid(-1, &status, WNOHANG)) > 0;)
        if (child == k->program) {
            k->program = 0;
            tree_end(k, WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
        }
}

/* Returns the time until the deadline, at most a second; 0: it has passed. */
static int remaining_ms(const struct keeper *k)
{
    const uint64_t now_ns = client_http_now_ns();

    if (!k->program || k->deadline_ns >= now_ns + ENV_S_NS)
        return 1000;
    return k->deadline_ns > now_ns ? (int)((k->deadline_ns - now_ns) / ENV_MS_NS) : 0;
}

void keeper_run(const struct supervisor_config *config, int socket)
{
    struct keeper k = {.config = config, .socket = socket, .process_group = getpgrp()};
    struct signalfd_siginfo ignored;
    struct client_http *client;
    sigset_t all;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &k.mask);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    /* It must survive a SIGKILL for the name or the process group of the supervisor. */
    (void)prctl(PR_SET_NAME, "rq-keeper");
    if (k.process_group)
        (void)setpgid(0, 0);
    struct pollfd fds[] = {{.fd = signalfd(-1, &all, SFD_NONBLOCK | SFD_CLOEXEC), .events = POLLIN},
                           {.fd = socket, .events = POLLIN}};
    while (orders_execute(&k)) {
        if (remaining_ms(&k) == 0) {
            (void)send(socket, &(int){KEEPER_KILLS}, sizeof(int), MSG_NOSIGNAL);
            tree_end(&k, KEEPER_EXPIRED);
        }
        children_reap(&k);
        (void)poll(fds, 2, remaining_ms(&k));
        if (fds[0].revents)
            (void)!read(fds[0].fd, &ignored, sizeof(ignored));
    }
    tree_end(&k, KEEPER_EXPIRED);
    if (k.lease.token && client_http_create(config->remote, &client, NULL) == 0) {
        lease_give_up(client, &k.lease);
        client_http_destroy(client);
    }
}
