/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/pkcs11_module.h"

#include "base/arena.h"
#include "base/buf.h"
#include "base/file_access.h"

#include <dlfcn.h>
#include <string.h>

/* --- errors --- */

#define LOST(rv) { (rv), #rv, CODE_UNAVAILABLE }
#define REFUSED(rv) { (rv), #rv, CODE_FAILED_PRECONDITION }

static const struct {
	CK_RV rv;
	const char *name;
	enum code code;
} results[] = {
	LOST(CKR_CRYPTOKI_NOT_INITIALIZED),
	LOST(CKR_DEVICE_ERROR),
	LOST(CKR_DEVICE_REMOVED),
	LOST(CKR_FUNCTION_FAILED),
	LOST(CKR_GENERAL_ERROR),
	LOST(CKR_HOST_MEMORY),
	LOST(CKR_KEY_HANDLE_INVALID),
	LOST(CKR_OBJECT_HANDLE_INVALID),
	LOST(CKR_OPERATION_ACTIVE),
	LOST(CKR_OPERATION_NOT_INITIALIZED),
	LOST(CKR_SESSION_CLOSED),
	LOST(CKR_SESSION_COUNT),
	LOST(CKR_SESSION_HANDLE_INVALID),
	LOST(CKR_SLOT_ID_INVALID),
	LOST(CKR_TOKEN_NOT_PRESENT),
	LOST(CKR_TOKEN_NOT_RECOGNIZED),
	LOST(CKR_USER_NOT_LOGGED_IN),
	REFUSED(CKR_ACTION_PROHIBITED),
	REFUSED(CKR_ARGUMENTS_BAD),
	REFUSED(CKR_ATTRIBUTE_READ_ONLY),
	REFUSED(CKR_ATTRIBUTE_TYPE_INVALID),
	REFUSED(CKR_ATTRIBUTE_VALUE_INVALID),
	REFUSED(CKR_CANT_LOCK),
	REFUSED(CKR_CURVE_NOT_SUPPORTED),
	REFUSED(CKR_DEVICE_MEMORY),
	REFUSED(CKR_DOMAIN_PARAMS_INVALID),
	REFUSED(CKR_FUNCTION_NOT_SUPPORTED),
	REFUSED(CKR_KEY_FUNCTION_NOT_PERMITTED),
	REFUSED(CKR_KEY_SIZE_RANGE),
	REFUSED(CKR_MECHANISM_INVALID),
	REFUSED(CKR_PIN_EXPIRED),
	REFUSED(CKR_PIN_INCORRECT),
	REFUSED(CKR_PIN_INVALID),
	REFUSED(CKR_PIN_LEN_RANGE),
	REFUSED(CKR_PIN_LOCKED),
	REFUSED(CKR_TEMPLATE_INCOMPLETE),
	REFUSED(CKR_TEMPLATE_INCONSISTENT),
	REFUSED(CKR_TOKEN_WRITE_PROTECTED),
	REFUSED(CKR_USER_PIN_NOT_INITIALIZED),
};

enum code pkcs11_result(CK_RV rv, const char *function, struct err *err)
{
	if (rv == CKR_OK)
		return CODE_OK;
	for (size_t i = 0; i < sizeof results / sizeof results[0]; i++)
		if (results[i].rv == rv)
			return err_set(err, results[i].code, "%s returned %s", function, results[i].name);
	return err_set(err, CODE_UNAVAILABLE, "%s returned error 0x%lx", function, rv);
}

/* --- loading --- */

enum code pkcs11_module_load(const char *path, CK_FUNCTION_LIST **out, struct err *err)
{
	CK_C_GetFunctionList get_functions;
	CK_FUNCTION_LIST *api = NULL;
	void *library;

	file_access_warn(path, FILE_TRUSTED);
	library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
	if (library == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION, "cannot load module_path: %s", dlerror());
	get_functions = (CK_C_GetFunctionList)dlsym(library, "C_GetFunctionList");
	if (get_functions == NULL || get_functions(&api) != CKR_OK || api == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" is not a PKCS #11 module; set module_path to your HSM's PKCS #11 library", path);
	*out = api;
	return CODE_OK;
}

/* --- finding the token --- */

/* The standard pads with blanks, but some modules pad with NUL. */
static const char *unpadded(const unsigned char *field, size_t size, struct arena *arena)
{
	size_t len = strnlen((const char *)field, size);

	while (len > 0 && field[len - 1] == ' ')
		len--;
	return arena_strndup(arena, (const char *)field, len);
}

static bool matches(const char *wanted, const char *found)
{
	return wanted == NULL || strcmp(wanted, found) == 0;
}

static enum code list_slots(CK_FUNCTION_LIST *api, struct arena *arena, CK_SLOT_ID **slots, CK_ULONG *n,
			    struct err *err)
{
	TRY(pkcs11_result(api->C_GetSlotList(CK_TRUE, NULL, n), "C_GetSlotList", err));
	*slots = arena_zalloc(arena, *n * sizeof **slots);
	return *n == 0 ? CODE_OK : pkcs11_result(api->C_GetSlotList(CK_TRUE, *slots, n), "C_GetSlotList", err);
}

enum code pkcs11_module_find_token(CK_FUNCTION_LIST *api, const struct pkcs11_settings *settings, CK_SLOT_ID *slot,
				   CK_FLAGS *flags, struct err *err)
{
	const char *name = settings->token_label != NULL ? settings->token_label : settings->token_serial;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF seen = { 0 };
	CK_SLOT_ID *slots;
	CK_ULONG n_slots = 0;
	size_t n_matches = 0;

	TRY(list_slots(api, arena, &slots, &n_slots, err));
	for (CK_ULONG i = 0; i < n_slots; i++) {
		const char *label, *serial;
		CK_TOKEN_INFO info;

		if (api->C_GetTokenInfo(slots[i], &info) != CKR_OK || (info.flags & CKF_TOKEN_INITIALIZED) == 0)
			continue;
		label = unpadded(info.label, sizeof info.label, arena);
		serial = unpadded(info.serialNumber, sizeof info.serialNumber, arena);
		buf_printf(&seen, "%s\"%s\" (serial %s)", seen.len > 0 ? ", " : "", label, serial);
		if (matches(settings->token_label, label) && matches(settings->token_serial, serial)) {
			*slot = slots[i];
			*flags = info.flags;
			n_matches++;
		}
	}
	if (n_matches == 1)
		return CODE_OK;
	if (n_matches > 1)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%zu tokens match \"%s\"; set token_serial to choose one of %s", n_matches, name,
			       buf_text(&seen));
	if (seen.len == 0)
		return err_set(err, CODE_UNAVAILABLE,
			       "cannot find the token \"%s\": the module reports no tokens; check that the HSM is "
			       "connected, and that this user can read the module's configuration",
			       name);
	return err_set(err, CODE_UNAVAILABLE,
		       "cannot find the token \"%s\"; set token_label or token_serial to one of %s", name,
		       buf_text(&seen));
}
