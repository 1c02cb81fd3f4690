/* SPDX-License-Identifier: Apache-2.0 */
#include "net/roots.h"

#include "base/arena.h"
#include "base/condition.h"
#include "base/host_name.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/text_file.h"
#include "ca/pem_file.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <dirent.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FILE_MAX = 16 << 20 };

OWNABLE(X509_STORE, X509_STORE_free)
OWNABLE(X509_STORE_CTX, X509_STORE_CTX_free)

struct roots {
	X509_STORE *store;
	struct buf seen; /* which files there were, and in which state */
	bool refreshing;
	struct condition refreshed;
};

/* --- reading --- */

/* A directory also has files that are no certificates, and lists of distrusted ones, so it is read without warnings. */
static void add_all(X509_STORE *store, struct span bytes, const char *name, bool warns)
{
	OWN_PEM_FILE file = { 0 };
	struct err err = { 0 };
	size_t n = 0;

	if (pem_file_parse(bytes, name, &file, &err) != CODE_OK) {
		if (warns)
			log_warn("Cannot read the trusted CA certificates", KV("path", name), KV("error", err.text));
		return;
	}
	for (size_t i = 0; i < file.n; i++) {
		const struct pem_block *block = &file.blocks[i];
		const uint8_t *at = block->der.data;
		X509 *cert = pem_is_cert(block) ? d2i_X509(NULL, &at, (long)block->der.len) : NULL;

		if (cert != NULL)
			n += X509_STORE_add_cert(store, cert) == 1;
		else if (pem_is_cert(block))
			pem_skip(&file.skipped, block->line, true, "x509: malformed certificate");
		X509_free(cert);
	}
	ERR_clear_error();
	if (warns && n == 0)
		log_warn("Cannot read the trusted CA certificates", KV("path", name),
			 KV("error", pem_file_explain(&file)));
	else if (warns)
		pem_file_warn(&file, n);
}

static X509_STORE *new_store(void)
{
	X509_STORE *store = X509_STORE_new();

	if (store == NULL)
		out_of_memory(0);
	X509_STORE_set_flags(store,
			     X509_V_FLAG_PARTIAL_CHAIN | X509_V_FLAG_TRUSTED_FIRST); /* each is an anchor, as in Go */
	return store;
}

X509_STORE *roots_read(struct span pem)
{
	X509_STORE *store = new_store();

	add_all(store, pem, "", false);
	return store;
}

/* --- the system's --- */

static const char *const files[] = { "/etc/ssl/certs/ca-certificates.crt",
				     "/etc/pki/tls/certs/ca-bundle.crt",
				     "/etc/ssl/ca-bundle.pem",
				     "/etc/pki/tls/cacert.pem",
				     "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
				     "/etc/ssl/cert.pem" };
static const char folders[] = "/etc/ssl/certs:/etc/pki/tls/certs";

/* What is called for each file: its state goes into `seen`, or its certificates into `store`. */
struct visit {
	struct buf *seen;
	X509_STORE *store;
};

/* False: there is no such file. */
static bool visit_file(const struct visit *visit, const char *path, bool warns)
{
	OWN_STRUCT(arena) arena = NULL;
	struct err err = { 0 };
	struct span bytes;
	struct stat st;

	if (stat(path, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size > FILE_MAX)
		return false;
	if (visit->store == NULL) {
		buf_append(visit->seen, &st.st_dev, sizeof st.st_dev);
		buf_append(visit->seen, &st.st_ino, sizeof st.st_ino);
		buf_append(visit->seen, &st.st_size, sizeof st.st_size);
		buf_append(visit->seen, &st.st_mtim, sizeof st.st_mtim);
		return true;
	}
	arena = arena_new();
	if (text_file_read(path, FILE_MAX, arena, &bytes, &err) == CODE_OK)
		add_all(visit->store, bytes, path, warns);
	else if (warns)
		log_warn("Cannot read the trusted CA certificates", KV("path", path), KV("error", err.text));
	return true;
}

/* A link within the folder is another name of what is read anyway. */
static bool leads_elsewhere(int folder, const char *name)
{
	char target[256];
	ssize_t n = readlinkat(folder, name, target, sizeof target);

	return n < 0 || memchr(target, '/', (size_t)n) != NULL;
}

/* People compress a certificate to disable it. */
static bool is_compressed(const char *name)
{
	const char *suffix = strrchr(name, '.');

	return suffix != NULL && strcmp(suffix, ".gz") == 0;
}

static void visit_folder(const struct visit *visit, const char *path)
{
	DIR *dir = opendir(path);
	const struct dirent *entry;

	while (dir != NULL && (entry = readdir(dir)) != NULL) {
		OWN_BUF file = { 0 };

		if (is_compressed(entry->d_name) || !leads_elsewhere(dirfd(dir), entry->d_name))
			continue;
		buf_printf(&file, "%s/%s", path, entry->d_name);
		visit_file(visit, buf_text(&file), false);
	}
	if (dir != NULL)
		closedir(dir);
}

static void visit_all(const struct visit *visit)
{
	const char *file = getenv("SSL_CERT_FILE"), *list = getenv("SSL_CERT_DIR");
	char *text = xstrdup(list != NULL && list[0] != '\0' ? list : folders), *save = NULL;

	if (file != NULL && file[0] != '\0')
		visit_file(visit, file, true);
	else
		for (size_t i = 0; i < sizeof files / sizeof files[0] && !visit_file(visit, files[i], true); i++)
			;
	for (char *folder = strtok_r(text, ":", &save); folder != NULL; folder = strtok_r(NULL, ":", &save))
		visit_folder(visit, folder);
	free(text);
}

X509_STORE *roots_system(struct roots *roots)
{
	OWN_BUF seen = { 0 };

	visit_all(&(struct visit){ .seen = &seen });
	if (roots->store != NULL && seen.len == roots->seen.len &&
	    memcmp(buf_text(&seen), buf_text(&roots->seen), seen.len) == 0)
		return roots->store;
	X509_STORE_free(roots->store);
	roots->store = new_store();
	visit_all(&(struct visit){ .store = roots->store });
	buf_done(&roots->seen);
	roots->seen = seen;
	seen = (struct buf){ 0 };
	return roots->store;
}

static void read_system(void *roots)
{
	roots_system(roots);
}

/* The worker has a copy, because handshakes use the present store meanwhile. */
void roots_refresh(struct roots *roots)
{
	struct roots copy = { .store = roots->store };

	if (roots->refreshing) {
		condition_wait(&roots->refreshed, INT64_MAX);
		return;
	}
	roots->refreshing = true;
	if (copy.store != NULL)
		X509_STORE_up_ref(copy.store);
	copy.seen = roots->seen;
	roots->seen = (struct buf){ 0 };
	offload_wait(read_system, &copy);
	X509_STORE_free(roots->store);
	roots->store = copy.store;
	roots->seen = copy.seen;
	roots->refreshing = false;
	condition_wake(&roots->refreshed);
}

X509_STORE *roots_current(struct roots *roots)
{
	if (roots->store == NULL)
		roots->store = new_store();
	return roots->store;
}

struct roots *roots_new(void)
{
	struct roots *roots = xcalloc(1, sizeof *roots);

	condition_init(&roots->refreshed);
	return roots;
}

void roots_free(struct roots *roots)
{
	if (roots == NULL)
		return;
	X509_STORE_free(roots->store);
	buf_done(&roots->seen);
	free(roots);
}

int roots_count(X509_STORE *store)
{
	STACK_OF(X509) *certs = X509_STORE_get1_all_certs(store);
	int n = certs != NULL ? sk_X509_num(certs) : 0;

	sk_X509_pop_free(certs, X509_free);
	return n;
}

/* --- judging --- */

enum code roots_verify(X509_STORE *store, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	OWN(X509_STORE_CTX) ctx = X509_STORE_CTX_new();
	enum code rc;

	if (ctx == NULL || X509_STORE_CTX_init(ctx, store, leaf, chain) != 1)
		out_of_memory(0);
	X509_STORE_CTX_set_default(ctx, "ssl_server");
	if (X509_verify_cert(ctx) == 1)
		rc = CODE_OK;
	else if (roots_count(store) == 0)
		rc = err_set(err, CODE_PERMISSION_DENIED,
			     "tls: failed to verify certificate: no trusted CA certificates found; install "
			     "ca-certificates, or set SSL_CERT_FILE to a CA bundle");
	else
		rc = err_set(err, CODE_PERMISSION_DENIED, "tls: failed to verify certificate: x509: %s",
			     X509_verify_cert_error_string(X509_STORE_CTX_get_error(ctx)));
	ERR_clear_error();
	return rc;
}

enum code roots_verify_host(X509 *leaf, const char *host, struct err *err)
{
	const unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
	char name[HOST_NAME_MAX_BYTES];

	if (X509_get_ext_by_NID(leaf, NID_subject_alt_name, -1) < 0)
		return err_set(
			err, CODE_PERMISSION_DENIED,
			"tls: failed to verify certificate: x509: certificate relies on legacy Common Name field, "
			"use SANs instead");
	if (host == NULL)
		return CODE_OK;
	host_canonical(host, name);
	if ((host_is_ip(name) ? X509_check_ip_asc(leaf, name, 0) : X509_check_host(leaf, name, 0, flags, NULL)) != 1)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "tls: failed to verify certificate: x509: certificate is not valid for %s", name);
	return CODE_OK;
}
