/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_NEWS_H
#define API_HANDLERS_NEWS_H

#include "news.pb-c.h"

struct call;

/* What News.Await (svc_news.c) keeps between calls: of an api loop, and of a connection. NULL is fine for both. */
struct news;
struct news_watch;

void news_free(struct news *news); /* after the loop's last task and connection */
void news_unwatch(struct news_watch *watch);
void news_note_renewal(struct call *call); /* the caller is renewing its SVID, and will reconnect to use it */

/* What Await would answer now, in the call's arena. Call it before reading the state that the mark is to stand for.
 * NULL: the server cannot watch for this connection, and Await would say why. */
Pb__News *news_describe(struct call *call);

#endif
