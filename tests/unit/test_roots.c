/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/pki.h"
#include "lib/test.h"
#include "net/roots.h"

#include <openssl/pem.h>

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>


static struct err err;

struct authority {
	EVP_PKEY *key;
	X509 *root, *leaf;
};

static struct authority new_authority(const char *name)
{
	struct authority a = { .key = pki_key("P-256") };
	char subject[64];

	snprintf(subject, sizeof subject, "/CN=%s", name);
	a.root = pki_cert(&(struct pki_cert){ .subject = subject, .key = a.key, .constraints = "critical,CA:TRUE" });
	a.leaf = pki_cert(&(struct pki_cert){ .subject = "/CN=server",
					      .key = a.key,
					      .issuer = a.root,
					      .issuer_key = a.key,
					      .serial = "2",
					      .san = "DNS:a.test" });
	return a;
}

static void free_authority(struct authority *a)
{
	EVP_PKEY_free(a->key);
	X509_free(a->root);
	X509_free(a->leaf);
}

static enum code verify(struct roots *roots, const struct authority *a)
{
	return roots_verify(roots_system(roots), a->leaf, NULL, &err);
}

static const char *path_of(const char *name)
{
	static char path[200];

	snprintf(path, sizeof path, "%s/%s", test_dir(), name);
	return path;
}

/* As a ConfigMap is mounted: the names lead through a link that is replaced as a whole. */
TEST(every_file_of_the_folders_is_read_whatever_its_name)
{
	struct authority one = new_authority("one"), two = new_authority("two"), three = new_authority("three");
	struct roots *roots = roots_new();
	char list[400];
	FILE *file;

	mkdir(path_of("first"), 0700);
	mkdir(path_of("second"), 0700);
	mkdir(path_of("second/..data"), 0700);
	snprintf(list, sizeof list, "%s/first:/nowhere:%s/second", test_dir(), test_dir());
	setenv("SSL_CERT_DIR", list, 1);
	setenv("SSL_CERT_FILE", path_of("file.pem"), 1);
	CHECK_CODE(verify(roots, &one), CODE_PERMISSION_DENIED);
	CHECK(strstr(err.text, "install ca-certificates, or set SSL_CERT_FILE to a CA bundle") != NULL);
	pki_pem_file(path_of("first/ca.pem"), &one.root, 1);
	pki_pem_file(path_of("first/disabled.pem.gz"), &three.root, 1);
	pki_pem_file(path_of("second/..data/ca"), &two.root, 1);
	CHECK_NUM(symlink("..data/ca", path_of("second/ca")), 0);
	CHECK_NUM(mkfifo(path_of("first/pipe"), 0600), 0); /* nobody writes: must not be waited for */
	CHECK_CODE(verify(roots, &one), CODE_OK);
	CHECK_CODE(verify(roots, &two), CODE_OK);
	CHECK_CODE(verify(roots, &three), CODE_PERMISSION_DENIED);
	CHECK_STR(err.text, "tls: failed to verify certificate: x509: unable to get local issuer certificate");
	pki_pem_file(path_of("file.pem"), &three.root, 1);
	CHECK_CODE(verify(roots, &three), CODE_OK);
	/* a key and a damaged certificate before a good one */
	file = fopen(path_of("first/ca.pem"), "w");
	PEM_write_PrivateKey(file, one.key, NULL, NULL, 0, NULL, NULL);
	fputs("-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n", file);
	PEM_write_X509(file, two.root);
	fclose(file);
	unlink(path_of("second/ca"));
	CHECK_CODE(verify(roots, &one), CODE_PERMISSION_DENIED);
	CHECK_CODE(verify(roots, &two), CODE_OK);
	roots_free(roots);
	free_authority(&one);
	free_authority(&two);
	free_authority(&three);
}

TEST(a_certificate_for_clients_is_none_of_a_server)
{
	struct authority a = new_authority("one");
	OWN(X509)
	client = pki_cert(&(struct pki_cert){ .subject = "/CN=client",
					      .key = a.key,
					      .issuer = a.root,
					      .issuer_key = a.key,
					      .ext_key_usage = "clientAuth" });
	OWN_BUF pem = { 0 };
	X509_STORE *store;
	BIO *bio = BIO_new(BIO_s_mem());
	char *text;
	long len;

	PEM_write_bio_X509(bio, a.root);
	len = BIO_get_mem_data(bio, &text);
	store = roots_read((struct span){ (const uint8_t *)text, (size_t)len });
	CHECK_CODE(roots_verify(store, a.leaf, NULL, &err), CODE_OK);
	CHECK_CODE(roots_verify(store, client, NULL, &err), CODE_PERMISSION_DENIED);
	X509_STORE_free(store);
	BIO_free(bio);
	free_authority(&a);
}
