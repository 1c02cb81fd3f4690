/* SPDX-License-Identifier: Apache-2.0 */
/* libcurl, from when something is fetched. It brings twenty libraries of protocols that we do not speak: with them each command took
 * twice the time to start, while no command and few servers fetch anything. fetch.c calls libcurl as if it were linked. What it
 * calls are the functions below, which hand on to the library's; it makes some sixty calls a request, so looking them up is cheap. */
#include "net/libcurl.h"

#include "base/arena.h"

#include <curl/curl.h>
#include <dlfcn.h>
#include <openssl/opensslv.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#ifdef CURL_STATICLIB

/* The portable build contains libcurl, because the system's libcurl would use another OpenSSL than this program. */
static void initialize(void)
{
	if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
		out_of_memory(0);
}

enum code libcurl_load(struct err *err)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	(void)err;
	pthread_once(&once, initialize);
	return CODE_OK;
}

#else

static void *library;

/* fetch.c passes libcurl's TLS contexts to our OpenSSL, which would corrupt those of another library or version. */
static enum code check_tls_library(struct err *err)
{
	const char *theirs = curl_version_info(CURLVERSION_NOW)->ssl_version ?: "no TLS library";
	char ours[32];

	snprintf(ours, sizeof ours, "OpenSSL/%d.", OPENSSL_VERSION_MAJOR);
	if (strstr(theirs, ours) != NULL)
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE,
		       "HTTPS requests require a libcurl that uses OpenSSL %d, as this program does, but the system's "
		       "libcurl uses %s; install another libcurl, or use a release archive",
		       OPENSSL_VERSION_MAJOR, theirs);
}

enum code libcurl_load(struct err *err)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	enum code rc = CODE_OK;

	pthread_mutex_lock(&lock);
	if (library == NULL) {
		library = dlopen("libcurl.so.4", RTLD_NOW);
		if (library == NULL)
			rc = err_set(err, CODE_UNAVAILABLE,
				     "HTTPS requests require libcurl (on Debian, install the package libcurl4): %s",
				     dlerror());
		else if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
			out_of_memory(0);
	}
	pthread_mutex_unlock(&lock);
	return rc != CODE_OK ? rc : check_tls_library(err);
}

static void *find(const char *name)
{
	void *function = dlsym(library, name);

	if (function == NULL)
		abort(); /* every libcurl.so.4 has them */
	return function;
}

#define HAND_ON(result, name, takes, gives)                                                                                                \
	result(name) takes                                                                                                                 \
	{                                                                                                                                  \
		return ((__typeof__(&(name)))find(#name))gives;                                                                            \
	}

HAND_ON(CURLcode, curl_global_init, (long flags), (flags))
HAND_ON(curl_version_info_data *, curl_version_info, (CURLversion age), (age))
HAND_ON(CURL *, curl_easy_init, (void), ())
HAND_ON(void, curl_easy_cleanup, (CURL *easy), (easy))
HAND_ON(const char *, curl_easy_strerror, (CURLcode number), (number))
HAND_ON(CURLcode, curl_easy_pause, (CURL *easy, int what), (easy, what))
HAND_ON(CURLM *, curl_multi_init, (void), ())
HAND_ON(CURLMcode, curl_multi_cleanup, (CURLM *multi), (multi))
HAND_ON(CURLMcode, curl_multi_add_handle, (CURLM *multi, CURL *easy), (multi, easy))
HAND_ON(CURLMcode, curl_multi_remove_handle, (CURLM *multi, CURL *easy), (multi, easy))
HAND_ON(CURLMcode, curl_multi_assign, (CURLM *multi, curl_socket_t fd, void *known), (multi, fd, known))
HAND_ON(CURLMcode, curl_multi_socket_action, (CURLM *multi, curl_socket_t fd, int events, int *running), (multi, fd, events, running))
HAND_ON(CURLMsg *, curl_multi_info_read, (CURLM *multi, int *left), (multi, left))
HAND_ON(struct curl_slist *, curl_slist_append, (struct curl_slist *list, const char *line), (list, line))
HAND_ON(void, curl_slist_free_all, (struct curl_slist *list), (list))

/* An option's number tells the type of its value. */
#define HAND_ON_OPTION(result, name, object, number)                                                                                       \
	result(name)(object *it, number option, ...)                                                                                       \
	{                                                                                                                                  \
		__typeof__(&(name)) function = find(#name);                                                                                \
		va_list args;                                                                                                              \
		result rc;                                                                                                                 \
                                                                                                                                           \
		va_start(args, option);                                                                                                    \
		if ((int)option < CURLOPTTYPE_OBJECTPOINT)                                                                                 \
			rc = function(it, option, va_arg(args, long));                                                                     \
		else if ((int)option < CURLOPTTYPE_OFF_T || (int)option >= CURLOPTTYPE_BLOB)                                               \
			rc = function(it, option, va_arg(args, void *));                                                                   \
		else                                                                                                                       \
			rc = function(it, option, va_arg(args, curl_off_t));                                                               \
		va_end(args);                                                                                                              \
		return rc;                                                                                                                 \
	}

HAND_ON_OPTION(CURLcode, curl_easy_setopt, CURL, CURLoption)
HAND_ON_OPTION(CURLMcode, curl_multi_setopt, CURLM, CURLMoption)

CURLcode(curl_easy_getinfo)(CURL *easy, CURLINFO info, ...)
{
	__typeof__(&(curl_easy_getinfo)) function = find("curl_easy_getinfo");
	va_list args;
	CURLcode rc;

	va_start(args, info);
	rc = function(easy, info, va_arg(args, void *));
	va_end(args);
	return rc;
}

#endif
