/* SPDX-License-Identifier: Apache-2.0 */
#include "api/route.h"
#include "lib/test.h"

static const struct route *find(const char *service, const char *method)
{
	for (const struct route *route = routes; route < routes + n_routes; route++)
		if (strcmp(route->service, service) == 0 && strcmp(route->method, method) == 0)
			return route;
	return NULL;
}

TEST(every_row_is_unique_and_complete)
{
	for (size_t i = 0; i < n_routes; i++) {
		CHECK(find(routes[i].service, routes[i].method) == &routes[i]);
		CHECK(routes[i].path[0] == '/' && strstr(routes[i].path, routes[i].method) != NULL);
		CHECK(routes[i].who != 0);
		CHECK(i == 0 || routes[i].metrics != routes[i - 1].metrics);
	}
}

TEST(names_of_log_and_metrics)
{
	const struct route *attest = find("spire.api.server.agent.v1.Agent", "AttestAgent");
	const struct route *svid = find("spire.api.server.svid.v1.SVID", "BatchNewX509SVID");

	CHECK_STR(route_service(attest), "agent.v1.Agent");
	CHECK_STR(route_metric(attest), "rpc.agent.v1.agent.attest_agent");
	CHECK_STR(route_metric(svid), "rpc.svid.v1.svid.batch_new_x509svid");
	CHECK_STR(route_service(find("grpc.health.v1.Health", "Check")), "Health");
	CHECK_STR(route_metric(find("grpc.health.v1.Health", "Check")), "rpc.health.check");
	CHECK_STR(route_service(find("spire.api.server.logger.v1.Logger", "GetLogger")), "Logger");
	CHECK_STR(route_metric(find("spire.api.server.logger.v1.Logger", "GetLogger")), "rpc.logger.get_logger");
	CHECK_STR(route_metric(find("spire.api.server.trustdomain.v1.TrustDomain", "RefreshBundle")),
		  "rpc.trustdomain.v1.trust_domain.refresh_bundle");
}
