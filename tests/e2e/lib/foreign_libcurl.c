/* SPDX-License-Identifier: Apache-2.0 */
/* A libcurl that reports another OpenSSL, and can do nothing else. */
#include <curl/curl.h>

CURLcode curl_global_init(long flags __attribute__((unused)))
{
	return CURLE_OK;
}

curl_version_info_data *curl_version_info(CURLversion age __attribute__((unused)))
{
	static curl_version_info_data about = { .ssl_version = "OpenSSL/1.1.1" };

	return &about;
}
