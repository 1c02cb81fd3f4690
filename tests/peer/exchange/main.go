// SPDX-License-Identifier: Apache-2.0

// Third-party clients of the token exchange, for tests/e2e/exchange/t_exchange_peers.py.
//
//	exchange x509 CHAIN BUNDLE    verifies an X509-SVID of example.org with go-spiffe, and prints its ID
//	exchange token URL AUDIENCE   exchanges the token on standard input with zitadel/oidc, and prints the response
package main

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/spiffe/go-spiffe/v2/bundle/x509bundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"github.com/zitadel/oidc/v3/pkg/client/tokenexchange"
	"github.com/zitadel/oidc/v3/pkg/oidc"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func verify(chainFile, bundleFile string) {
	var chain [][]byte
	for block, rest := pem.Decode(must(os.ReadFile(chainFile))); block != nil; block, rest = pem.Decode(rest) {
		chain = append(chain, block.Bytes)
	}
	bundle := must(x509bundle.Load(spiffeid.RequireTrustDomainFromString("example.org"), bundleFile))
	id, _, err := x509svid.ParseAndVerify(chain, bundle)
	fmt.Println(must(id, err))
}

func exchange(url, audience string) {
	ctx := context.Background()
	endpoint := tokenexchange.WithStaticTokenEndpoint(url, url+"/token")
	client := must(tokenexchange.NewTokenExchanger(ctx, url, endpoint))
	response := must(tokenexchange.ExchangeToken(ctx, client, string(must(io.ReadAll(os.Stdin))), oidc.JWTTokenType,
		"", "", nil, []string{audience}, nil, oidc.JWTTokenType))
	fmt.Println(string(must(json.Marshal(response))))
}

func main() {
	commands := map[string]func(string, string){"x509": verify, "token": exchange}
	if len(os.Args) != 4 || commands[os.Args[1]] == nil {
		log.Fatal("usage: exchange x509 CHAIN BUNDLE | exchange token URL AUDIENCE")
	}
	commands[os.Args[1]](os.Args[2], os.Args[3])
}
