/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FUZZ_KEYS_H
#define TESTS_FUZZ_KEYS_H

/* The public keys behind the samples of the targets api and handshake. To make another sample, derive the P-256 private
 * key as the SHA-256 of one ASCII digit: 0 for the root CA, 2 for the client, and 4 for Kubernetes. */

#define ROOT_CA                                                                                                        \
	"-----BEGIN CERTIFICATE-----\n"                                                                                \
	"MIIBKjCB0qADAgECAgEBMAoGCCqGSM49BAMCMAwxCjAIBgNVBAMMAXIwIBcNMjAw\n"                                           \
	"OTEzMTIyNjQwWhgPMjEyODA2MTEwODUzMjBaMAwxCjAIBgNVBAMMAXIwWTATBgcq\n"                                           \
	"hkjOPQIBBggqhkjOPQMBBwNCAASUV9hj2GO9WEXhWNfnxFHmPM1VsWma/AHbqqe9\n"                                           \
	"AbtOjVVvSifMB8VguY9plcssNpt0bIG8fpnKoq91bN4dRQ3UoyMwITAPBgNVHRMB\n"                                           \
	"Af8EBTADAQH/MA4GA1UdDwEB/wQEAwIChDAKBggqhkjOPQQDAgNHADBEAiBDrGNN\n"                                           \
	"TbEJtp287lx40WEoSkjYx93/pMRPqAHS7fT6AgIgbnNS+D12zgjTKh71Gmm53MJ8\n"                                           \
	"lHZYoPXKZnv/19VXU4M=\n"                                                                                       \
	"-----END CERTIFICATE-----\n"

#define CLIENT_KEY_HASH                                                                                                \
	"\x96\x9a\x3f\x3f\xc3\x48\x0d\xed\xb9\x11\x38\x22\xba\x6c\xe6\xbb"                                             \
	"\xe5\xdd\x91\x71\x14\x60\x9c\x9b\x47\x2a\xf1\x75\xa4\xbf\xc8\x64"

/* Of the sample handshake/agent. */
#define AGENT_SERIAL "1339673822154081719962026071075379860"
#define NOT_AFTER_S 5000000000

#define KUBE_JWKS                                                                                                      \
	"{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"alg\":\"ES256\",\"kid\":\"k\","                                \
	"\"x\":\"Cap5V0Uqoe-V_ZJNtg0QiJkwF75oCXsWyzGDdpHB0aE\","                                                       \
	"\"y\":\"ZzWciQ5gX-V0fjcnQQ4syT_HPtbWptw52j0KF4WLQTs\"}]}"

#endif
