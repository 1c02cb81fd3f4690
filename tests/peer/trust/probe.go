// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spiffe/go-spiffe/v2/svid/jwtsvid"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
)

// fetchBoth makes each call on a new connection, and does not retry. It returns the SPIFFE ID.
func fetchBoth(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	address := workloadapi.WithAddr("unix://" + *socket)
	fetched, err := workloadapi.FetchX509Context(ctx, address)
	if err != nil {
		return "", fmt.Errorf("FetchX509SVID: %w", err)
	}
	id, _, err := x509svid.Verify(fetched.DefaultSVID().Certificates, fetched.Bundles)
	if err != nil {
		return "", err
	}
	// The agent has no token for a new audience in its cache, so a server must sign.
	audience := fmt.Sprint("probe-", time.Now().UnixNano())
	if _, err := workloadapi.FetchJWTSVID(ctx, jwtsvid.Params{Audience: audience}, address); err != nil {
		return "", fmt.Errorf("FetchJWTSVID: %w", err)
	}
	return id.String(), nil
}

func probe(ctx context.Context) error {
	for ticks := time.Tick(*every); ; <-ticks {
		began := time.Now()
		id, err := fetchBoth(ctx)
		if ctx.Err() != nil {
			return nil
		}
		line := map[string]any{"at": began.Format(time.TimeOnly), "ms": time.Since(began).Milliseconds()}
		if err != nil {
			line["error"] = err.Error()
		} else {
			line["id"] = id
		}
		event(line)
	}
}
