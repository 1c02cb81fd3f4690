/* SPDX-License-Identifier: Apache-2.0 */
/* A PKCS #11 module that forwards to the module $WRAPPED_MODULE, and misbehaves as files in $WRAPPER_DIR say.
 *
 *   FUNCTION    For example C_Sign. It contains one of these:
 *                 fail RV      every call returns RV
 *                 once RV      the next call returns RV
 *                 after RV     the next call is carried out, and returns RV all the same
 *                 hang N       calls block until the file "release-N" exists
 *                 logout 0     before the next call, the user is logged out
 *                 close 0      before the next call, all sessions are closed
 *   epoch       A new number restarts the token. Calls fail until C_Initialize; then slots and handles are different.
 *   flags       Additional flags of each token.
 *   sessions    The maximum number of sessions.
 *   calls       Output: a line for each call, with the function and the thread's name. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <p11-kit/pkcs11.h>

enum { PATH_LEN = 512, EPOCH_SHIFT = 100000 };

static CK_FUNCTION_LIST *real, functions;
static atomic_ulong epoch, n_sessions, real_slot;

#define OUTER(handle) ((handle) + epoch * EPOCH_SHIFT)
#define INNER(handle) ((handle) - epoch * EPOCH_SHIFT)

static const char *path_of(const char *name, char out[PATH_LEN])
{
	snprintf(out, PATH_LEN, "%s/%s", getenv("WRAPPER_DIR"), name);
	return out;
}

static bool read_setting(const char *name, char text[64])
{
	char path[PATH_LEN];
	int fd = open(path_of(name, path), O_RDONLY | O_CLOEXEC);
	ssize_t len = fd < 0 ? 0 : read(fd, text, 63);

	if (fd >= 0)
		close(fd);
	text[len > 0 ? len : 0] = '\0';
	return len > 0;
}

static unsigned long number_in(const char *name)
{
	char text[64];

	return read_setting(name, text) ? strtoul(text, NULL, 0) : 0;
}

static void record(const char *function)
{
	char path[PATH_LEN], thread[16] = "";
	int fd = open(path_of("calls", path), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);

	pthread_getname_np(pthread_self(), thread, sizeof thread);
	dprintf(fd, "%s %s\n", function, thread);
	close(fd);
}

static void hang(unsigned long number)
{
	char name[32], path[PATH_LEN];

	snprintf(name, sizeof name, "release-%lu", number);
	while (access(path_of(name, path), F_OK) != 0)
		usleep(20 * 1000);
}

static bool begins(const char *text, const char *word)
{
	return strncmp(text, word, strlen(word)) == 0;
}

/* Returns the error to report instead of the call. `*after` is the error to report after the call. */
static CK_RV steer(const char *function, CK_SESSION_HANDLE session, CK_RV *after)
{
	char text[64], path[PATH_LEN];
	bool is_steered = read_setting(function, text);
	unsigned long argument = is_steered ? strtoul(strchr(text, ' '), NULL, 0) : 0;

	record(function);
	if (number_in("epoch") != epoch && strcmp(function, "C_Initialize") != 0 && strcmp(function, "C_Finalize") != 0)
		return CKR_DEVICE_REMOVED;
	if (begins(text, "fail"))
		return argument;
	if (begins(text, "hang"))
		hang(argument);
	if (!is_steered || begins(text, "hang") || unlink(path_of(function, path)) != 0)
		return CKR_OK;
	if (begins(text, "logout"))
		real->C_Logout(INNER(session));
	if (begins(text, "close"))
		real->C_CloseAllSessions(real_slot);
	if (begins(text, "after"))
		*after = argument;
	return begins(text, "once") ? argument : CKR_OK;
}

#define FORWARD(function, session, ...)                                                                                \
	({                                                                                                             \
		CK_RV after_ = CKR_OK, rv_ = steer(#function, (session), &after_);                                     \
		if (rv_ == CKR_OK)                                                                                     \
			rv_ = real->function(__VA_ARGS__);                                                             \
		after_ != CKR_OK ? after_ : rv_;                                                                       \
	})
#define IN_SESSION(function, session, ...) FORWARD(function, session, INNER(session), ##__VA_ARGS__)

static CK_RV initialize(void *args)
{
	epoch = number_in("epoch");
	n_sessions = 0;
	return FORWARD(C_Initialize, 0, args);
}

static CK_RV finalize(void *args)
{
	return FORWARD(C_Finalize, 0, args);
}

static CK_RV get_slot_list(CK_BBOOL present, CK_SLOT_ID *slots, CK_ULONG *n)
{
	CK_RV rv = FORWARD(C_GetSlotList, 0, present, slots, n);

	for (CK_ULONG i = 0; rv == CKR_OK && slots != NULL && i < *n; i++)
		slots[i] = OUTER(slots[i]);
	return rv;
}

static CK_RV get_token_info(CK_SLOT_ID slot, CK_TOKEN_INFO *info)
{
	CK_RV rv = FORWARD(C_GetTokenInfo, 0, INNER(slot), info);

	if (rv == CKR_OK)
		info->flags |= number_in("flags");
	return rv;
}

static CK_RV open_session(CK_SLOT_ID slot, CK_FLAGS flags, void *application, CK_NOTIFY notify,
			  CK_SESSION_HANDLE *session)
{
	unsigned long max = number_in("sessions");
	CK_RV rv = CKR_SESSION_COUNT;

	real_slot = INNER(slot);
	if (++n_sessions <= max || max == 0)
		rv = FORWARD(C_OpenSession, 0, INNER(slot), flags, application, notify, session);
	else
		record("refused");
	if (rv == CKR_OK)
		*session = OUTER(*session);
	else
		n_sessions--;
	return rv;
}

static CK_RV close_session(CK_SESSION_HANDLE session)
{
	n_sessions--;
	return IN_SESSION(C_CloseSession, session);
}

static CK_RV get_session_info(CK_SESSION_HANDLE session, CK_SESSION_INFO *info)
{
	return IN_SESSION(C_GetSessionInfo, session, info);
}

static CK_RV log_in(CK_SESSION_HANDLE session, CK_USER_TYPE user, CK_UTF8CHAR *pin, CK_ULONG len)
{
	return IN_SESSION(C_Login, session, user, pin, len);
}

static CK_RV find_init(CK_SESSION_HANDLE session, CK_ATTRIBUTE *template, CK_ULONG n)
{
	return IN_SESSION(C_FindObjectsInit, session, template, n);
}

static CK_RV find(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE *objects, CK_ULONG max, CK_ULONG *n)
{
	CK_RV rv = IN_SESSION(C_FindObjects, session, objects, max, n);

	for (CK_ULONG i = 0; rv == CKR_OK && i < *n; i++)
		objects[i] = OUTER(objects[i]);
	return rv;
}

static CK_RV find_final(CK_SESSION_HANDLE session)
{
	return IN_SESSION(C_FindObjectsFinal, session);
}

static CK_RV get_attributes(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object, CK_ATTRIBUTE *template, CK_ULONG n)
{
	return IN_SESSION(C_GetAttributeValue, session, INNER(object), template, n);
}

static CK_RV destroy(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE object)
{
	return IN_SESSION(C_DestroyObject, session, INNER(object));
}

static CK_RV generate(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_ATTRIBUTE *public_template,
		      CK_ULONG n_public, CK_ATTRIBUTE *private_template, CK_ULONG n_private,
		      CK_OBJECT_HANDLE *public_key, CK_OBJECT_HANDLE *private_key)
{
	CK_RV rv = IN_SESSION(C_GenerateKeyPair, session, mechanism, public_template, n_public, private_template,
			      n_private, public_key, private_key);

	if (rv == CKR_OK) {
		*public_key = OUTER(*public_key);
		*private_key = OUTER(*private_key);
	}
	return rv;
}

static CK_RV sign_init(CK_SESSION_HANDLE session, CK_MECHANISM *mechanism, CK_OBJECT_HANDLE key)
{
	return IN_SESSION(C_SignInit, session, mechanism, INNER(key));
}

static CK_RV sign(CK_SESSION_HANDLE session, CK_BYTE *data, CK_ULONG len, CK_BYTE *signature, CK_ULONG *signature_len)
{
	return IN_SESSION(C_Sign, session, data, len, signature, signature_len);
}

/* The other functions stay NULL, so a call that this module cannot observe crashes. */
CK_RV C_GetFunctionList(CK_FUNCTION_LIST **out)
{
	void *library = dlopen(getenv("WRAPPED_MODULE"), RTLD_NOW | RTLD_LOCAL);
	CK_C_GetFunctionList get = library == NULL ? NULL : (CK_C_GetFunctionList)dlsym(library, "C_GetFunctionList");

	if (get == NULL || get(&real) != CKR_OK)
		return CKR_GENERAL_ERROR;
	functions = (CK_FUNCTION_LIST){
		.version = real->version,
		.C_Initialize = initialize,
		.C_Finalize = finalize,
		.C_GetInfo = real->C_GetInfo,
		.C_GetSlotList = get_slot_list,
		.C_GetTokenInfo = get_token_info,
		.C_OpenSession = open_session,
		.C_CloseSession = close_session,
		.C_GetSessionInfo = get_session_info,
		.C_Login = log_in,
		.C_FindObjectsInit = find_init,
		.C_FindObjects = find,
		.C_FindObjectsFinal = find_final,
		.C_GetAttributeValue = get_attributes,
		.C_DestroyObject = destroy,
		.C_GenerateKeyPair = generate,
		.C_SignInit = sign_init,
		.C_Sign = sign,
	};
	*out = &functions;
	return CKR_OK;
}
