/* api_console.h — the endpoints that only the page of the web console uses
 * (reference/console.md, "Endpoints of the page").
 * Private to src/api. LOOP. */
#ifndef RQ_API_CONSOLE_H
#define RQ_API_CONSOLE_H

#include "api_int.h"

#define API_CONSOLE_ACCESS "/console/access/"
#define API_CONSOLE_TICKETS "/console/tickets/"

void api_console_access(struct api_request *r);

void api_console_ticket_issue(struct api_request *r);
void api_console_ticket_withdraw(struct api_request *r);
/* Uses up the ticket of a request, if it has one. Returns false after sending a refusal. */
bool api_console_ticket_take(struct api_request *r);

#endif
