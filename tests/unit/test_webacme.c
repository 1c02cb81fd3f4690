/* SPDX-License-Identifier: Apache-2.0 */
/* Where the keys of the bundle endpoint's ACME certificate are. What it says to a CA: t_acme.py. */
#include "federation/webacme.c" /* first: what is in it has names that the tests have, too */

#include "lib/key_home.h"
#include "lib/test.h"

/* TLS cannot wait for signatures. */
TEST(a_manager_that_keeps_private_keys_is_not_asked)
{
	struct key_home *home = key_home_open();
	char folder[300];
	const struct webacme w = { .folder = folder };
	OWN(EVP_PKEY) first = NULL;
	OWN(EVP_PKEY) again = NULL;
	OWN(EVP_PKEY) other = NULL;
	OWN_STRUCT(key) none = NULL;
	struct err err = { 0 };

	snprintf(folder, sizeof folder, "%s/bundle-acme", test_dir());
	CHECK_CODE(find_key(&w, key_home_manager(home), "a", &first, &err), CODE_OK);
	CHECK_CODE(find_key(&w, key_home_manager(home), "b", &other, &err), CODE_OK);
	CHECK_CODE(find_key(&w, key_home_manager(home), "a", &again, &err), CODE_OK);
	CHECK_NUM(EVP_PKEY_eq(first, again), 1);
	CHECK(EVP_PKEY_eq(first, other) != 1);
	CHECK_CODE(key_manager_get(key_home_manager(home), "a", &none, &err), CODE_NOT_FOUND);
	key_home_close(home);
}
