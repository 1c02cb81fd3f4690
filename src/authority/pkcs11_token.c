/* SPDX-License-Identifier: Apache-2.0 */
/* After a lost session, one thread reconnects while the others wait. It finalizes and initializes the module, because
 * many modules read their slots and tokens only then. The standard forbids C_Finalize while another thread is inside
 * the module, so with a hung call the thread only opens new sessions.
 *
 * A session of an earlier connection is never used or closed again, because its handle may belong to a new session. */
#include "authority/pkcs11_token.h"

#include "authority/pkcs11_pin.h"
#include "authority/pkcs11_session.h"
#include "base/arena.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/log.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum {
	RECONNECT_MS = 1000, /* between two attempts to connect */
	DRAIN_MS = 2000,     /* for the calls in progress, before a reconnection */
	WAIT_MS = 10 * 1000, /* for a reconnection by another thread, or for a session */
	LOG_MS = 60 * 1000,
};

struct pkcs11_token {
	struct pkcs11_settings settings;

	/* Only the thread that connects changes these. */
	CK_FUNCTION_LIST *api;
	bool initialized;
	struct pkcs11_pin_guard pin_guard;

	pthread_mutex_t lock; /* for the rest; never held during a call to the module */
	pthread_cond_t changed;
	enum { DISCONNECTED, CONNECTING, CONNECTED } state;
	unsigned connection;
	CK_SLOT_ID slot;
	struct link idle;
	size_t busy;        /* sessions that are lent, of any connection */
	size_t max_busy;    /* lowered when the token refuses another session */
	int64_t connect_ms; /* the earliest time for the next attempt */
	struct err failure; /* why the token is disconnected */
	int64_t logged_ms;
};

struct pkcs11_token *pkcs11_token_new(const struct pkcs11_settings *settings)
{
	struct pkcs11_token *token = xcalloc(1, sizeof *token);

	token->settings = *settings;
	pthread_mutex_init(&token->lock, NULL);
	cond_init(&token->changed);
	list_init(&token->idle);
	return token;
}

/* --- connecting; the lock is not held --- */

static CK_RV open_session(CK_FUNCTION_LIST *api, CK_SLOT_ID slot, CK_SESSION_HANDLE *out)
{
	CK_RV rv = api->C_OpenSession(slot, CKF_SERIAL_SESSION | CKF_RW_SESSION, NULL, NULL, out);

	if (rv != CKR_OK)
		*out = CK_INVALID_HANDLE;
	return rv;
}

static void close_sessions(struct link *sessions)
{
	LIST_FOR_SAFE (link, sessions) {
		struct pkcs11_session *session = LIST_ITEM(link, struct pkcs11_session, link);

		session->api->C_CloseSession(session->handle);
		free(session);
	}
	list_init(sessions);
}

static enum code initialize(struct pkcs11_token *token, struct err *err)
{
	CK_C_INITIALIZE_ARGS args = { .flags = CKF_OS_LOCKING_OK };
	CK_RV rv;

	if (token->api == NULL)
		TRY(pkcs11_module_load(token->settings.module_path, &token->api, err));
	if (token->initialized)
		token->api->C_Finalize(NULL);
	rv = token->api->C_Initialize(&args);
	token->initialized = rv == CKR_OK || rv == CKR_CRYPTOKI_ALREADY_INITIALIZED;
	if (token->initialized)
		return CODE_OK;
	pkcs11_result(rv, "C_Initialize", err);
	return err_wrap(err, CODE_UNAVAILABLE,
			"cannot initialize the module \"%s\" (check that this user can read the module's configuration "
			"and reach the HSM)",
			token->settings.module_path);
}

/* Nodes that share a token also share its login attempts, so no node may use up the last one. */
static enum code check_attempts(CK_FLAGS flags, struct err *err)
{
	if ((flags & CKF_USER_PIN_LOCKED) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the token's PIN is locked; ask the HSM's security officer to unlock it");
	if ((flags & CKF_USER_PIN_FINAL_TRY) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "one more wrong PIN would lock the token, so the server does not try; log in once with "
			       "the HSM's own tools to reset the counter");
	return CODE_OK;
}

static enum code log_in(struct pkcs11_token *token, CK_SESSION_HANDLE session, CK_FLAGS flags, struct pkcs11_pin *pin,
			struct err *err)
{
	CK_RV rv;

	TRY(check_attempts(flags, err));
	rv = token->api->C_Login(session, CKU_USER, (CK_UTF8CHAR *)pin->text, pin->len);
	if (rv == CKR_OK)
		pkcs11_pin_accepted(&token->settings, &token->pin_guard);
	if (rv == CKR_USER_ALREADY_LOGGED_IN)
		return CODE_OK;
	if (rv != CKR_PIN_INCORRECT && rv != CKR_PIN_INVALID && rv != CKR_PIN_LEN_RANGE)
		return pkcs11_result(rv, "C_Login", err);
	pkcs11_pin_rejected(&token->settings, &token->pin_guard, pin);
	pkcs11_result(rv, "C_Login", err);
	return err_wrap(err, CODE_FAILED_PRECONDITION, "the token rejected the PIN in \"%s\" (correct the PIN)",
			token->settings.pin_path);
}

/* The first session stays open, because a token logs out when its last session closes. */
static enum code open_token(struct pkcs11_token *token, bool is_alone, CK_SLOT_ID *slot, CK_SESSION_HANDLE *first,
			    struct err *err)
{
	bool has_pin = token->settings.pin_path != NULL;
	OWN_PKCS11_PIN pin = { 0 };
	CK_FLAGS flags = 0;
	enum code rc;

	if (has_pin)
		TRY(pkcs11_pin_read(&token->settings, &token->pin_guard, &pin, err));
	if (is_alone || !token->initialized)
		TRY(initialize(token, err));
	TRY(pkcs11_module_find_token(token->api, &token->settings, slot, &flags, err));
	TRY(pkcs11_result(open_session(token->api, *slot, first), "C_OpenSession", err));
	rc = has_pin ? log_in(token, *first, flags, &pin, err) : CODE_OK;
	if (rc != CODE_OK)
		token->api->C_CloseSession(*first);
	return rc;
}

/* --- the pool; the lock is held --- */

static struct pkcs11_session *new_session(const struct pkcs11_token *token, CK_SESSION_HANDLE handle)
{
	struct pkcs11_session session = { .api = token->api, .handle = handle, .connection = token->connection };

	return xmemdup(&session, sizeof session);
}

/* Releases the lock while it calls the module. */
static enum code connect_locked(struct pkcs11_token *token, struct err *err)
{
	int64_t drain_ms = cond_in(DRAIN_MS);
	CK_SESSION_HANDLE first = CK_INVALID_HANDLE;
	CK_SLOT_ID slot = 0;
	struct link former;
	bool is_alone;
	enum code rc;

	token->state = CONNECTING;
	while (token->busy > 0 && cond_wait_until(&token->changed, &token->lock, drain_ms) == 0)
		;
	is_alone = token->busy == 0;
	token->connection++;
	list_init(&former);
	list_move_all(&token->idle, &former);

	pthread_mutex_unlock(&token->lock);
	close_sessions(&former);
	rc = open_token(token, is_alone, &slot, &first, err);
	pthread_mutex_lock(&token->lock);

	token->state = rc == CODE_OK ? CONNECTED : DISCONNECTED;
	token->connect_ms = cond_in(fault_number("pkcs11.reconnect_ms", RECONNECT_MS));
	token->slot = slot;
	token->max_busy = SIZE_MAX;
	if (rc == CODE_OK)
		list_push(&token->idle, &new_session(token, first)->link);
	pthread_cond_broadcast(&token->changed);
	return rc;
}

static enum code reconnect(struct pkcs11_token *token, struct err *err)
{
	if (cond_in(0) < token->connect_ms)
		return err_set(err, CODE_UNAVAILABLE, "%s", token->failure.text);
	if (connect_locked(token, err) == CODE_OK) {
		log_info("Reconnected to the PKCS #11 token", PKCS11_SUBSYSTEM, KV("cause", token->failure.text));
		return CODE_OK;
	}
	if (strcmp(err->text, token->failure.text) != 0)
		token->logged_ms = 0;
	if (log_is_due(&token->logged_ms, LOG_MS))
		log_error("Cannot reconnect to the PKCS #11 token; retrying", PKCS11_SUBSYSTEM, KV("error", err->text));
	token->failure = *err;
	return CODE_UNAVAILABLE;
}

/* The session may still have to be opened. */
static enum code lend(struct pkcs11_token *token, struct pkcs11_session **out, struct err *err)
{
	int64_t until_ms = cond_in(WAIT_MS);

	while (token->state != CONNECTED || (list_empty(&token->idle) && token->busy >= token->max_busy)) {
		if (token->state == DISCONNECTED)
			TRY(reconnect(token, err));
		else if (cond_wait_until(&token->changed, &token->lock, until_ms) != 0)
			return err_set(err, CODE_UNAVAILABLE, "the token is not responding");
	}
	token->busy++;
	if (list_empty(&token->idle)) {
		*out = new_session(token, CK_INVALID_HANDLE);
		return CODE_OK;
	}
	*out = LIST_ITEM(token->idle.prev, struct pkcs11_session, link);
	list_remove(&(*out)->link);
	return CODE_OK;
}

static void take_back(struct pkcs11_token *token, struct pkcs11_session *session)
{
	token->busy--;
	if (session->connection == token->connection && session->handle != CK_INVALID_HANDLE)
		list_push(&token->idle, &session->link);
	else
		free(session);
	pthread_cond_broadcast(&token->changed);
}

/* Opens a session if none is idle. If the token allows no more sessions, waits for one. */
static enum code acquire(struct pkcs11_token *token, struct pkcs11_session **out, unsigned *connection, struct err *err)
{
	for (;;) {
		struct pkcs11_session *session;
		CK_SLOT_ID slot;
		CK_RV rv = CKR_OK;

		TRY(lend(token, &session, err));
		*connection = session->connection;
		slot = token->slot;
		if (session->handle == CK_INVALID_HANDLE) {
			pthread_mutex_unlock(&token->lock);
			rv = open_session(session->api, slot, &session->handle);
			pthread_mutex_lock(&token->lock);
		}
		if (rv == CKR_OK) {
			*out = session;
			return CODE_OK;
		}
		take_back(token, session);
		if (rv != CKR_SESSION_COUNT || (token->busy == 0 && list_empty(&token->idle)))
			return pkcs11_result(rv, "C_OpenSession", err);
		token->max_busy = token->busy > 0 ? token->busy : 1;
	}
}

/* The other threads keep working until a reconnection is due. So an error that only one key causes does not stop the
 * other keys from signing. */
static void disconnect(struct pkcs11_token *token, unsigned connection, const struct err *cause)
{
	while (token->connection == connection && token->state == CONNECTED) {
		if (cond_in(0) >= token->connect_ms) {
			token->state = DISCONNECTED;
			token->failure = *cause;
			return;
		}
		cond_wait_until(&token->changed, &token->lock, token->connect_ms);
	}
}

static enum code run_once(struct pkcs11_token *token, pkcs11_operation *operation, void *args, unsigned *connection,
			  struct err *err)
{
	struct pkcs11_session *session = NULL;
	enum code rc;

	TRY(acquire(token, &session, connection, err));
	assert(session != NULL);
	pthread_mutex_unlock(&token->lock);
	rc = operation(session, args, err);
	pthread_mutex_lock(&token->lock);
	take_back(token, session);
	return rc;
}

/* --- the interface --- */

enum code pkcs11_token_connect(struct pkcs11_token *token, struct err *err)
{
	enum code rc;

	pthread_mutex_lock(&token->lock);
	rc = connect_locked(token, err);
	if (rc != CODE_OK)
		token->failure = *err;
	pthread_mutex_unlock(&token->lock);
	return rc;
}

enum code pkcs11_token_run(struct pkcs11_token *token, pkcs11_operation *operation, void *args, struct err *err)
{
	unsigned connection = 0; /* stays 0 if there is no connection to lose */
	enum code rc;

	pthread_mutex_lock(&token->lock);
	rc = run_once(token, operation, args, &connection, err);
	if (rc == CODE_UNAVAILABLE && connection != 0) {
		const struct err first = *err;

		disconnect(token, connection, err);
		rc = run_once(token, operation, args, &connection, err);
		if (rc != CODE_OK && strcmp(err->text, first.text) != 0)
			err_wrap(err, rc, "%s; the retry failed too", first.text);
	}
	pthread_mutex_unlock(&token->lock);
	return rc;
}

void pkcs11_token_free(struct pkcs11_token *token)
{
	close_sessions(&token->idle);
	if (token->initialized)
		token->api->C_Finalize(NULL);
	pthread_cond_destroy(&token->changed);
	pthread_mutex_destroy(&token->lock);
	free(token);
}
