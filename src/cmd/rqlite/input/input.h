/* input.h — reads lines from a terminal or a pipe, with the prompt where rqlite prints one
 * (reference/shell.md, "Terminals and pipes"). */
#ifndef RQ_SHELL_INPUT_H
#define RQ_SHELL_INPUT_H

#include "complete.h"
#include "history.h"

struct editor;

struct input {
    bool prompts;          /* a prompt is printed */
    struct past past;      /* only if standard input is a terminal */
    struct complete names; /* private: for completion */
    struct editor *editor; /* private; NULL: lines are read without editing */
    struct buf edited;     /* private */
    char *line;            /* private */
    size_t line_cap;       /* private */
};

/* s: borrowed until input_fini. history: use the history file. color: draw the typed text in
 * colours. */
void input_init(struct input *in, struct session *s, bool history, bool color);
void input_fini(struct input *in);

enum input_event {
    INPUT_LINE,        /* *line is valid until the next call; it includes its line end */
    INPUT_FAILED,      /* the input cannot be read */
    INPUT_END,         /* of the file, or Ctrl-D on an empty line */
    INPUT_INTERRUPTED, /* Ctrl-C: the typed text is discarded */
};
enum input_event input_next(struct input *in, const char *prompt, struct slice *line);
/* True if the terminal has sent bytes that were not read yet, as it does during a paste. */
bool input_is_waiting(void);

#endif
