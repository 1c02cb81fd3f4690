// SPDX-License-Identifier: Apache-2.0

package cluster

import "strings"

// PartnerDomain is the trust domain of the server of StartPartner.
const PartnerDomain = "partner.test"

const partnerName = "partner"

// StartPartner starts a cluster of one node in another trust domain. It needs Options.Endpoint.
func (c *Cluster) StartPartner() (*Node, error) {
	n, err := c.Spare(partnerName)
	if err != nil {
		return nil, err
	}
	if err := n.furnish(); err != nil {
		return nil, err
	}
	return n, n.Start("-bootstrap")
}

// EndpointURL is the node's bundle endpoint.
func (n *Node) EndpointURL() string { return "https://" + n.Host + ":8443" }

func (n *Node) withEndpoint(config string) string {
	if n.Name == partnerName {
		config = strings.Replace(config, "example.org", PartnerDomain, 1)
	}
	return strings.Replace(config, "server {", `server {
  federation { bundle_endpoint { port = 8443 profile "https_spiffe" {} } }`, 1)
}
