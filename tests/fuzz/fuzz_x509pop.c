/* SPDX-License-Identifier: Apache-2.0 */
/* What anybody may send who says that he is an agent with a certificate: his payload and, after a 0, his answer to the challenge. A refusal has
 * a reason, and without the key of the sample's certificate there is no right answer. */
#include "ca/x509pop.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct x509pop *open_attestor(void)
{
	static const char ca[] = "-----BEGIN CERTIFICATE-----\n"
				 "MIIBfTCCASOgAwIBAgIUdMVD++gy5OgLCR1PML2mlBlTEt8wCgYIKoZIzj0EAwIw\n"
				 "EzERMA8GA1UEAwwIQWdlbnQgQ0EwIBcNMjYxMjIzMDkxMzU2WhgPMjEyNjExMjkw\n"
				 "OTEzNTZaMBMxETAPBgNVBAMMCEFnZW50IENBMFkwEwYHKoZIzj0CAQYIKoZIzj0D\n"
				 "AQcDQgAEIVadzsTITVOk/RpgItzw8VQuHGXuQNNao5KQe9NYuXgyF5FfTsARBDBV\n"
				 "UyLl5yzsBFzRtVeDdBE9EaEMfqoF8qNTMFEwHQYDVR0OBBYEFHfmiEaiMstxdHo1\n"
				 "UhMtbOaK7jUOMB8GA1UdIwQYMBaAFHfmiEaiMstxdHo1UhMtbOaK7jUOMA8GA1Ud\n"
				 "EwEB/wQFMAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIhAMvwhxrkPESeP/om3auS/n/1\n"
				 "+yMfHlF4x3cWUuc5bliCAiBhzU2lo3WPfBhJV7FVnVWdfce/Qv4vl66RUgJv+L9K\n"
				 "ow==\n"
				 "-----END CERTIFICATE-----\n";
	char path[32];
	/* The samples have these extensions, so the fuzzer reaches their values. */
	struct x509pop_options options = { .trust_domain = "example.org",
					   .ca_bundle_path = path,
					   .extension_oids = (const char *[]){ "2.5.29.14", "2.5.29.15" },
					   .n_extension_oids = 2 };
	int fd = memfd_create("ca", MFD_CLOEXEC);
	struct x509pop *pop = NULL;
	struct err err = { 0 };

	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	if (fd < 0 || write(fd, ca, sizeof ca - 1) != sizeof ca - 1 || x509pop_open(&options, &pop, &err) != CODE_OK)
		abort();
	close(fd);
	return pop;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct x509pop *pop;
	OWN_STRUCT(arena) arena = arena_new();
	const uint8_t *end = size > 0 ? memchr(data, 0, size) : NULL;
	size_t len = end != NULL ? (size_t)(end - data) : size;
	struct x509pop_input input = { .payload = { data, len }, .now_s = 1900000000 };
	struct x509pop_attempt *attempt;
	struct x509pop_result result;
	struct err err = { 0 };
	struct span challenge;

	if (pop == NULL)
		pop = open_attestor();
	if (x509pop_begin(pop, &input, arena, &attempt, &challenge, &err) == CODE_OK && challenge.len > 0 &&
	    end != NULL && x509pop_finish(attempt, (struct span){ end + 1, size - len - 1 }, &result, &err) == CODE_OK)
		abort();
	if (err.text[0] == '\0' && end != NULL)
		abort();
	return 0;
}
