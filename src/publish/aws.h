/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_AWS_H
#define PUBLISH_AWS_H

#include "base/arena.h"
#include "base/err.h"
#include "net/fetch.h"

/* Who we are to AWS. Looked for in the order of AWS's own SDKs, each time anew: whoever asks does so seldom, and what
 * is found may be valid for minutes only.
 *
 *   1. what is given (`fixed`)
 *   2. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN
 *   3. a role by a web identity: AWS_ROLE_ARN, AWS_WEB_IDENTITY_TOKEN_FILE, AWS_ROLE_SESSION_NAME (STS; Kubernetes's
 * IRSA)
 *   4. the container: AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or _FULL_URI, AWS_CONTAINER_AUTHORIZATION_TOKEN or _FILE
 *   5. the variables of 2 in /etc/trefoil/server.env
 *   6. the instance: its metadata service, version 2 (AWS_EC2_METADATA_DISABLED, AWS_EC2_METADATA_SERVICE_ENDPOINT)
 *
 * Where the environment names 3 or 4, what goes wrong there is an error; the next one is not tried. Files of profiles
 * (~/.aws) are not read. */
struct aws_credentials {
	const char *access_key_id, *secret_access_key;
	const char *session_token; /* NULL: none */
};

/* From a task of the fetcher's loop; what it finds lives in the arena. `fixed` NULL: none is given. UNAVAILABLE: none
 * found, with what was tried last. */
enum code aws_credentials(struct fetcher *fetcher, const struct aws_credentials *fixed, const char *region,
			  struct arena *arena, struct aws_credentials *out, struct err *err);

/* A request to one of AWS's services, signed by these credentials, else by those that are found. Otherwise
 * as `fetch`. */
enum code aws_fetch(struct fetcher *fetcher, const struct aws_credentials *fixed, const char *region,
		    const char *service, const struct fetch_request *request, struct fetch_answer *out,
		    struct err *err);

/* Finds the URL that replaces AWS's own for a service, in the order of the SDKs: `configured`, the service's `variable`
 * (such as AWS_ENDPOINT_URL_S3), and AWS_ENDPOINT_URL. AWS_IGNORE_CONFIGURED_ENDPOINT_URLS turns both variables off.
 * A variable that the environment lacks is looked up in /etc/trefoil/server.env. *out is NULL if there is no such URL.
 * INVALID_ARGUMENT: the variable holds no http or https URL. */
enum code aws_endpoint(const char *variable, const char *configured, struct arena *arena, const char **out,
		       struct err *err);

/* Names the variables that are set and that AWS's SDKs would follow, but this client ignores, each with its remedy.
 * NULL: there are none. */
const char *aws_ignored_variables(struct arena *arena);

/* "amazonaws.com", or what the region's partition has in its place ("amazonaws.com.cn"). */
const char *aws_domain(const char *region);

/* The text between <name> and </name> in an answer of S3 or STS; NULL: it is not there. */
const char *aws_xml_text(const char *xml, const char *name, struct arena *arena);

#endif
