// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/spiffebundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"

	"trefoil.example/jepsen/cluster"
)

const slowDomain = "slow.test"

var slowEndpointID = &url.URL{Scheme: "spiffe", Host: slowDomain, Path: "/endpoint"}

// slowEndpoint is the bundle endpoint of a simulated partner, and can hold back an answer. Its bundle has two CAs: the
// first signs the endpoint's certificate, and the second is replaced often. No CA's name is used twice.
type slowEndpoint struct {
	url string

	lock     sync.Mutex
	svid     tls.Certificate
	cas      [2]*x509.Certificate
	sequence uint64
	created  []string // the names of all CAs so far
	nextHold *hold
}

// hold delays the answer to one request. The answer has the bundle from the time of the request.
type hold struct {
	arrived, released chan struct{}
}

func startSlowEndpoint(c *cluster.Cluster) (*slowEndpoint, error) {
	listener, err := c.Listen()
	if err != nil {
		return nil, err
	}
	e := &slowEndpoint{url: "https://" + listener.Addr().String()}
	server := &http.Server{Handler: e, ErrorLog: log.New(io.Discard, "", 0)} // faults break handshakes
	server.SetKeepAlivesEnabled(false)
	c.AtEnd(func() { server.Close() })
	go server.Serve(tls.NewListener(listener, &tls.Config{GetCertificate: e.certificate}))
	return e, e.reinstall()
}

func (e *slowEndpoint) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	e.lock.Lock()
	defer e.lock.Unlock()
	svid := e.svid
	return &svid, nil
}

func (e *slowEndpoint) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	document, _ := e.bundle()
	if h := e.swapHold(nil); h != nil {
		close(h.arrived)
		<-h.released
	}
	w.Write(document)
}

// swapHold sets the hold for the next request, and returns the previous one.
func (e *slowEndpoint) swapHold(next *hold) (previous *hold) {
	e.lock.Lock()
	defer e.lock.Unlock()
	previous, e.nextHold = e.nextHold, next
	return previous
}

// newCertificate signs the template with the issuer, or with its own key if the issuer is nil.
func newCertificate(template *x509.Certificate, issuer *tls.Certificate) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	template.NotBefore, template.NotAfter = time.Now().AddDate(0, -1, 0), time.Now().AddDate(1, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// replaceCA needs the lock.
func (e *slowEndpoint) replaceCA(index int) (tls.Certificate, error) {
	name := fmt.Sprintf("ca-%d", len(e.created)+1)
	ca, err := newCertificate(&x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, nil)
	if err == nil {
		e.cas[index], e.created = ca.Leaf, append(e.created, name)
		e.sequence++
	}
	return ca, err
}

// revoke replaces the second CA. The cluster can fetch the new bundle.
func (e *slowEndpoint) revoke() error {
	e.lock.Lock()
	defer e.lock.Unlock()
	_, err := e.replaceCA(1)
	return err
}

// reinstall replaces both CAs, and resets the sequence number. Only an operator can store the new bundle.
func (e *slowEndpoint) reinstall() error {
	e.lock.Lock()
	defer e.lock.Unlock()
	e.sequence = 0
	ca, err := e.replaceCA(0)
	if err != nil {
		return err
	}
	if _, err := e.replaceCA(1); err != nil {
		return err
	}
	e.svid, err = newCertificate(&x509.Certificate{URIs: []*url.URL{slowEndpointID},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}, &ca)
	return err
}

// bundle returns the current bundle in the SPIFFE format, and the names of its CAs.
func (e *slowEndpoint) bundle() (document []byte, names string) {
	e.lock.Lock()
	defer e.lock.Unlock()
	bundle := spiffebundle.FromX509Authorities(spiffeid.RequireTrustDomainFromString(slowDomain), e.cas[:])
	bundle.SetSequenceNumber(e.sequence)
	document, _ = bundle.Marshal() // fails only for an unknown type of key
	return document, e.cas[0].Subject.CommonName + " " + e.cas[1].Subject.CommonName
}

// export returns what `federation export` would print.
func (e *slowEndpoint) export() string {
	document, _ := e.bundle()
	file, _ := json.Marshal(map[string][]map[string]any{"federationRelationships": {{
		"trustDomain": slowDomain, "bundleEndpointURL": e.url, "bundleEndpointProfile": "https_spiffe",
		"endpointSPIFFEID": slowEndpointID.String(), "trustDomainBundleFormat": "spiffe",
		"trustDomainBundle": json.RawMessage(document)}}})
	return string(file)
}
