/* fiber — a function on its own stack that can be suspended. Each simulated job runs in a fiber, so
 * it can wait for virtual time while the rest of the world continues.
 *
 * Like a thread, a fiber has its own thread-local variables. They begin with the values of the
 * caller of fiber_start. A fiber may resume another one. Stacks are kept and used again. */
#ifndef FIBER_H
#define FIBER_H

struct fiber;

/* Prepare fn(ctx); it begins with the first fiber_resume. */
struct fiber *fiber_start(void (*fn)(void *ctx), void *ctx);
/* Run f until it calls fiber_yield (returns true), or until it returns or calls fiber_exit (returns
 * false; f is released). */
bool fiber_resume(struct fiber *f);
/* Discard the stack of a suspended fiber, and release f. None of its code runs. */
void fiber_abandon(struct fiber *f);

/* For code that is left by longjmp: keep one copy of the caller's thread-local variables, and put
 * it back. */
void fiber_locals_save(void);
void fiber_locals_restore(void);

/* Call these two in a fiber. */
void fiber_yield(void);
[[noreturn]] void fiber_exit(void);

#endif
