/* child.c — the program of `rqlite run --dir`, whose files launch.c checks after it has ended. */
#include "child.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/prctl.h>
#endif

/* Returns all signals except those that suspend a job: the terminal sends them to both processes. */
static sigset_t forwarded_signals(void)
{
    sigset_t set;

    (void)sigfillset(&set);
    (void)sigdelset(&set, SIGTSTP);
    (void)sigdelset(&set, SIGTTIN);
    (void)sigdelset(&set, SIGTTOU);
    return set;
}

#ifdef __linux__
static void parent_follow(pid_t parent)
{
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent)
        _exit(EXIT_FAILURE);
}

/* Returns the next signal that the child has not got itself, as it has those from the keyboard; or 0. */
static int signal_await(const sigset_t *set)
{
    siginfo_t info;
    const int number = sigwaitinfo(set, &info);

    if (number < 0 || number == SIGCHLD)
        return 0;
    const bool is_from_terminal = number == SIGINT || number == SIGQUIT || number == SIGWINCH;
    return is_from_terminal && info.si_code == SI_KERNEL ? 0 : number;
}
#else /* `rqlite run` refuses to start */
static void parent_follow(pid_t parent)
{
    (void)parent;
}

static int signal_await(const sigset_t *set)
{
    (void)set;
    abort();
}
#endif

pid_t child_fork(void)
{
    const sigset_t set = forwarded_signals();
    const pid_t parent = getpid();
    struct sigaction inherited;
    sigset_t former;

    /* If SIGCHLD is ignored, the status of the child is lost. */
    (void)sigaction(SIGCHLD, &(struct sigaction){.sa_handler = SIG_DFL}, &inherited);
    (void)pthread_sigmask(SIG_BLOCK, &set, &former);
    const pid_t child = fork();
    if (child == 0) {
        parent_follow(parent);
        (void)sigaction(SIGCHLD, &inherited, NULL);
        (void)pthread_sigmask(SIG_SETMASK, &former, NULL);
    }
    return child;
}

int child_await(pid_t child)
{
    const sigset_t set = forwarded_signals();

    for (;;) {
        int status;
        /* As process 1 of a container, this process also inherits orphans. */
        for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG)) > 0;)
            if (ended == child)
                return status;
        const int number = signal_await(&set);
        if (number)
            (void)kill(child, number);
    }
}

int child_end_alike(int status)
{
    sigset_t set;

    if (WIFEXITED(status))
        return WEXITSTATUS(status);
    const int number = WTERMSIG(status);
    (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0}); /* it would replace that of the child */
    (void)signal(number, SIG_DFL);
    (void)sigemptyset(&set);
    (void)sigaddset(&set, number);
    (void)pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    (void)raise(number);
    return 128 + number; /* process 1 ignores its own signals */
}
