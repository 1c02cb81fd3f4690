# Converts the output of `federation list -output json` to a file for `federation create -data FILE`.
# See docs/reference/spire-compatibility.md.
{federationRelationships: [.federation_relationships[]
	| {trustDomain: .trust_domain, bundleEndpointURL: .bundle_endpoint_url}
	+ if .https_spiffe then {bundleEndpointProfile: "https_spiffe", endpointSPIFFEID: .https_spiffe.endpoint_spiffe_id}
	  else {bundleEndpointProfile: "https_web"} end]}
