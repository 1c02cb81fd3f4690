/* SPDX-License-Identifier: Apache-2.0 */
/* Prints the version of the program and the origin of its OpenSSL. */
#include "cli/version.h"

#include <dlfcn.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

/* Scripts read the version with $(trefoil --version 2>&1), and expect nothing else. */
static bool is_read_by_script(void)
{
	struct stat out, err;

	return !isatty(STDOUT_FILENO) && fstat(STDOUT_FILENO, &out) == 0 && fstat(STDERR_FILENO, &err) == 0 &&
	       out.st_dev == err.st_dev && out.st_ino == err.st_ino;
}

/* The path of the shared library that holds the text, or NULL if the text is a part of this program. */
static const char *library_of(const char *text)
{
	Dl_info found, program;

	if (dladdr(text, &found) == 0 || dladdr(VERSION, &program) == 0 || found.dli_fbase == program.dli_fbase)
		return NULL;
	return found.dli_fname;
}

void version_print(bool as_spire)
{
	const char *openssl = OpenSSL_version(OPENSSL_FULL_VERSION_STRING);
	const char *library = library_of(OpenSSL_version(OPENSSL_VERSION));

	fprintf(stderr, "%s\n", VERSION);
	if (as_spire || is_read_by_script())
		return;
	if (library == NULL)
		printf("OpenSSL %s is built into this program. System updates do not replace it.\n"
		       "To update OpenSSL, install a newer build of Trefoil.\n",
		       openssl);
	else
		printf("OpenSSL %s is loaded from %s.\n"
		       "To update OpenSSL, install your system's updates and restart Trefoil.\n",
		       openssl, library);
}
