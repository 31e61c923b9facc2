/* fiber.c — switches between stacks. On x86-64 a few instructions do that; elsewhere
 * swapcontext(3), which costs a system call. The sanitizers are told of each switch. */
#define _GNU_SOURCE /* dl_iterate_phdr */
#include "env/fiber.h"

#include <link.h>
#include <rq/util/assert.h>
#include <setjmp.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>

#ifndef __has_feature
#define __has_feature(x) 0
#endif
#if defined(__SANITIZE_THREAD__) || __has_feature(thread_sanitizer)
#include <sanitizer/tsan_interface.h>
#else
#define __tsan_create_fiber(flags) NULL
#define __tsan_get_current_fiber() NULL
#define __tsan_switch_to_fiber(fiber, flags) ((void)(fiber))
#endif
#if defined(__SANITIZE_ADDRESS__) || __has_feature(address_sanitizer)
#include <sanitizer/common_interface_defs.h>
#else
#define __sanitizer_start_switch_fiber(fake, bottom, size) ((void)(fake))
#define __sanitizer_finish_switch_fiber(fake, bottom, size) ((void)(fake))
#endif

enum { STACK_BYTES = 8 * 1024 * 1024, GUARD_BYTES = 64 * 1024 };

struct context {
#if defined(__x86_64__)
    void *stack_pointer;
#else
    ucontext_t registers;
#endif
    const void *stack;
    size_t stack_bytes;
    void *tsan;
    uint8_t *locals; /* its thread-local variables while another context runs */
};

struct fiber {
    struct context context;
    struct context *resumer;
    void (*fn)(void *ctx);
    void *ctx;
    jmp_buf base;
    bool ended, abandoned;
    struct fiber *next_spare;
};

static struct context outside;
static struct fiber *current, *spares;
static struct {
    void *at;
    size_t bytes;
    void *saved; /* by fiber_locals_save */
} locals;        /* the thread-local variables of the program, without those of shared libraries */

static void fiber_main(void);

/* ---- switching ------------------------------------------------------------------------------- */

#if defined(__x86_64__)
/* Saves the registers that a callee must preserve (System V ABI, 3.2.1) on the old stack. */
__attribute__((naked, noinline, no_stack_protector, no_profile_instrument_function)) static void
stack_switch(__attribute__((unused)) void **save, __attribute__((unused)) void *load)
{
    __asm__("push %rbp; push %rbx; push %r12; push %r13; push %r14; push %r15;"
            "mov %rsp, (%rdi); mov %rsi, %rsp;"
            "pop %r15; pop %r14; pop %r13; pop %r12; pop %rbx; pop %rbp; ret");
}

static void context_init(struct context *c, uint8_t *stack)
{
    enum { SAVED_REGISTERS = 6 };
    uintptr_t *top = (uintptr_t *)(void *)(stack + STACK_BYTES);

    top[-2] = (uintptr_t)fiber_main; /* top[-1] is its return address, 0 */
    c->stack_pointer = top - 2 - SAVED_REGISTERS;
}

static void registers_switch(struct context *from, const struct context *to)
{
    /* Through a pointer, so that the compiler assumes nothing about the function. */
    static void (*volatile const call)(void **, void *) = stack_switch;

    call(&from->stack_pointer, to->stack_pointer);
}
#else
static void context_init(struct context *c, uint8_t *stack)
{
    int rc = getcontext(&c->registers);

    ASSERT(rc == 0);
    c->registers.uc_stack = (stack_t){.ss_sp = stack, .ss_size = STACK_BYTES};
    makecontext(&c->registers, fiber_main, 0);
}

static void registers_switch(struct context *from, const struct context *to)
{
    (void)swapcontext(&from->registers, &to->registers);
}
#endif

static void context_switch(struct context *from, const struct context *to)
{
    void *fake_stack = NULL;

    __sanitizer_start_switch_fiber(&fake_stack, to->stack, to->stack_bytes);
    __tsan_switch_to_fiber(to->tsan, 0);
    registers_switch(from, to);
    __sanitizer_finish_switch_fiber(fake_stack, NULL, NULL);
}

/* ---- in a fiber ------------------------------------------------------------------------------ */

/* The first function on each stack. It runs one function after another. */
static void fiber_main(void)
{
    __sanitizer_finish_switch_fiber(NULL, &current->resumer->stack, &current->resumer->stack_bytes);
    if (setjmp(current->base) == 0)
        current->fn(current->ctx);
    for (;;) {
        current->ended = true;
        context_switch(&current->context, current->resumer);
        current->fn(current->ctx);
    }
}

[[noreturn]] void fiber_exit(void)
{
    ASSERT(current);
    longjmp(current->base, 1);
}

void fiber_yield(void)
{
    ASSERT(current);
    context_switch(&current->context, current->resumer);
    if (current->abandoned)
        fiber_exit();
}

/* ---- outside --------------------------------------------------------------------------------- */

/* The first object is the program. */
static int locals_find(struct dl_phdr_info *object, size_t size, void *ctx)
{
    (void)size;
    (void)ctx;
    for (size_t i = 0; i < object->dlpi_phnum; i++)
        if (object->dlpi_phdr[i].p_type == PT_TLS)
            locals.bytes = object->dlpi_phdr[i].p_memsz;
    locals.at = locals.bytes ? object->dlpi_tls_data : &locals;
    return 1;
}

static void outside_init(void)
{
    if (locals.at)
        return;
    (void)dl_iterate_phdr(locals_find, NULL);
    locals.saved = malloc(locals.bytes + 1);
    outside.locals = malloc(locals.bytes + 1);
    outside.tsan = __tsan_get_current_fiber();
    ASSERT(locals.saved && outside.locals);
}

void fiber_locals_save(void)
{
    outside_init();
    memcpy(locals.saved, locals.at, locals.bytes);
}

void fiber_locals_restore(void)
{
    ASSERT(locals.saved);
    memcpy(locals.at, locals.saved, locals.bytes);
}

static struct fiber *fiber_create(void)
{
    outside_init();
    struct fiber *f = calloc(1, sizeof(*f) + locals.bytes);
    uint8_t *guard = mmap(NULL, GUARD_BYTES + STACK_BYTES, PROT_READ | PROT_WRITE,
                          MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    ASSERT(f && guard != MAP_FAILED);
    (void)mprotect(guard, GUARD_BYTES, PROT_NONE);
    f->context.stack = guard + GUARD_BYTES;
    f->context.stack_bytes = STACK_BYTES;
    f->context.tsan = __tsan_create_fiber(0);
    f->context.locals = (uint8_t *)(f + 1);
    context_init(&f->context, guard + GUARD_BYTES);
    return f;
}

struct fiber *fiber_start(void (*fn)(void *ctx), void *ctx)
{
    struct fiber *f = spares ? spares : fiber_create();

    spares = f->next_spare;
    f->fn = fn;
    f->ctx = ctx;
    f->ended = f->abandoned = false;
    memcpy(f->context.locals, locals.at, locals.bytes);
    return f;
}

bool fiber_resume(struct fiber *f)
{
    struct fiber *outer = current;

    ASSERT(f != outer && !f->ended);
    f->resumer = outer ? &outer->context : &outside;
    memcpy(f->resumer->locals, locals.at, locals.bytes);
    memcpy(locals.at, f->context.locals, locals.bytes);
    current = f;
    context_switch(f->resumer, &f->context);
    current = outer;
    if (f->ended) {
        f->next_spare = spares;
        spares = f;
    } else {
        memcpy(f->context.locals, locals.at, locals.bytes);
    }
    memcpy(locals.at, f->resumer->locals, locals.bytes);
    return !f->ended;
}

void fiber_abandon(struct fiber *f)
{
    f->abandoned = true;
    bool suspended = fiber_resume(f);
    ASSERT(!suspended);
}
