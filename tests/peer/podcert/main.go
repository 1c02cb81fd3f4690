// SPDX-License-Identifier: Apache-2.0

// podcert checks Pod Certificates with the libraries of SPIFFE and Kubernetes.
//
//	podcert verify BUNDLE < CHAIN   verifies an X509-SVID of example.org, and prints its properties as JSON
//	podcert decode < OBJECT         decodes an object of certificates.k8s.io, and rejects unknown fields
package main

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spiffe/go-spiffe/v2/bundle/x509bundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	v1 "k8s.io/api/certificates/v1"
	"k8s.io/api/certificates/v1beta1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

func verify(bundlePath string, text []byte) error {
	bundle, err := x509bundle.Load(spiffeid.RequireTrustDomainFromString("example.org"), bundlePath)
	if err != nil {
		return err
	}
	var chain [][]byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		chain = append(chain, block.Bytes)
	}
	id, chains, err := x509svid.ParseAndVerify(chain, bundle)
	if err != nil {
		return err
	}
	leaf := chains[0][0]
	return json.NewEncoder(os.Stdout).Encode(map[string]any{
		"id": id, "dns": leaf.DNSNames, "key": leaf.RawSubjectPublicKeyInfo, "issuer": leaf.AuthorityKeyId,
		"lifetime": leaf.NotAfter.Sub(leaf.NotBefore).Seconds(), "chain": len(chain),
	})
}

func decode(text []byte) error {
	scheme := runtime.NewScheme()
	if err := errors.Join(v1.AddToScheme(scheme), v1beta1.AddToScheme(scheme)); err != nil {
		return err
	}
	codecs := serializer.NewCodecFactory(scheme, serializer.EnableStrict)
	_, _, err := codecs.UniversalDeserializer().Decode(text, nil, nil)
	return err
}

func main() {
	text, err := io.ReadAll(os.Stdin)
	switch {
	case err != nil:
	case len(os.Args) == 3 && os.Args[1] == "verify":
		err = verify(os.Args[2], text)
	case len(os.Args) == 2 && os.Args[1] == "decode":
		err = decode(text)
	default:
		err = errors.New("usage: podcert verify BUNDLE | podcert decode")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
