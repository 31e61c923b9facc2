/* list.h — intrusive doubly linked list with a sentinel; no allocation. */
#ifndef RQ_UTIL_LIST_H
#define RQ_UTIL_LIST_H

#include <stddef.h>

struct list {
    struct list *next; /* points to itself if empty or unlinked */
    struct list *prev;
};

/* Returns the struct whose member ptr points to. A pointer of another type does not compile. */
// clang-format off
#define LIST_ENTRY(ptr, type, member)                                                              \
    ((type *)(void *)((char *)(ptr) - _Generic((const typeof(*(ptr)) *)nullptr,                    \
        const typeof(((type *)0)->member) *: offsetof(type, member))))
// clang-format on

static inline void list_init(struct list *l)
{
    l->next = l;
    l->prev = l;
}
static inline bool list_empty(const struct list *l)
{
    return l->next == l;
}
/* Visits all items. */
static inline unsigned list_length(const struct list *head)
{
    unsigned count = 0;

    for (const struct list *l = head->next; l != head; l = l->next)
        count++;
    return count;
}
static inline void list_push_back(struct list *head, struct list *item)
{
    item->prev = head->prev;
    item->next = head;
    head->prev->next = item;
    head->prev = item;
}
static inline void list_push_front(struct list *head, struct list *item)
{
    list_push_back(head->next, item);
}
/* No effect if the item is initialised and unlinked. */
static inline void list_remove(struct list *item)
{
    item->prev->next = item->next;
    item->next->prev = item->prev;
    list_init(item);
}
/* Removes and returns the first item; NULL if the list is empty. */
static inline struct list *list_pop_front(struct list *head)
{
    struct list *item = head->next;
    if (item == head)
        return NULL;
    list_remove(item);
    return item;
}

#endif
