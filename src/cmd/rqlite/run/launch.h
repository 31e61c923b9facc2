/* launch.h — `rqlite run`: starts a program whose SQLite files are on a cluster
 * (docs/use/programs.md). */
#ifndef RQ_SHELL_LAUNCH_H
#define RQ_SHELL_LAUNCH_H

/* argv: the words after "run", with NULL after them. It replaces the process by the program, or
 * returns the exit status. */
int launch_main(char **argv);

#endif
