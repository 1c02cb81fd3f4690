// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"github.com/spiffe/go-spiffe/v2/exp/brokerapi"
	brokerpb "github.com/spiffe/go-spiffe/v2/exp/proto/spiffe/broker"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/spiffetls/tlsconfig"
	"github.com/spiffe/go-spiffe/v2/svid/jwtsvid"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
)

// broker calls all four methods of the Broker API for one process. It verifies the process's SVIDs with the bundles
// from that API, and counts the CAs of the partner that -td names.
func broker(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	partner, err := spiffeid.TrustDomainFromString(*td)
	if err != nil {
		return err
	}
	own := workloadapi.WithClientOptions(workloadapi.WithAddr("unix://" + *socket))
	client, err := brokerapi.New(ctx, tlsconfig.AuthorizeAny(), brokerapi.WithAddr(*url),
		brokerapi.WithWorkloadAPISourceOptions(own))
	if err != nil {
		return err
	}
	defer client.Close()
	process := &brokerpb.WorkloadPIDReference{Pid: int32(*pid)}

	// This call comes first, because it fails for a process without an identity. An X509Source would wait for one.
	tokens, err := client.NewJWTSource(ctx, process)
	if err != nil {
		return err
	}
	defer tokens.Close()
	token, err := tokens.FetchJWTSVID(ctx, jwtsvid.Params{Audience: "test"})
	if err != nil {
		return err
	}
	certificates, err := client.NewX509Source(ctx, process)
	if err != nil {
		return err
	}
	defer certificates.Close()
	bundles, err := client.NewBundleSource(ctx, process)
	if err != nil {
		return err
	}
	defer bundles.Close()

	svid, err := certificates.GetX509SVID()
	if err != nil {
		return err
	}
	id, _, err := x509svid.Verify(svid.Certificates, bundles)
	if err != nil {
		return err
	}
	validated, err := jwtsvid.ParseAndValidate(token.Marshal(), bundles, []string{"test"})
	if err != nil {
		return err
	}
	federated, err := bundles.GetX509BundleForTrustDomain(partner)
	if err != nil {
		return err
	}
	event(map[string]any{"x509": id.String(), "jwt": validated.ID.String(),
		"partner_cas": len(federated.X509Authorities())})
	return nil
}
