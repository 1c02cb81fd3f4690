// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	mathrand "math/rand/v2"
	"net"
	neturl "net/url"
	"os"
	"slices"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/jwtbundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
)

// element is one DER element. A string that contains DER has children too, so that mutations reach into it.
type element struct {
	tag      byte
	value    []byte // precedes the children
	children []*element
	form     int // of the length: 0 is DER, 1 is longer than needed, 2 is indefinite
}

func decode(der []byte) (list []*element, ok bool) {
	for len(der) > 0 {
		var raw asn1.RawValue
		var err error
		if der, err = asn1.Unmarshal(der, &raw); err != nil {
			return nil, false
		}
		e := &element{tag: raw.FullBytes[0], value: raw.Bytes}
		head := 0
		if e.tag == asn1.TagBitString && len(e.value) > 0 {
			head = 1
		}
		if raw.IsCompound || e.tag == asn1.TagOctetString || e.tag == asn1.TagBitString {
			if children, ok := decode(e.value[head:]); ok {
				e.value, e.children = e.value[:head], children
			}
		}
		list = append(list, e)
	}
	return list, true
}

func (e *element) encode() []byte {
	body := slices.Clone(e.value)
	for _, child := range e.children {
		body = append(body, child.encode()...)
	}
	n := len(body)
	switch {
	case e.form == 2:
		return slices.Concat([]byte{e.tag, 0x80}, body, []byte{0, 0})
	case e.form == 1 || n > 255:
		return append([]byte{e.tag, 0x82, byte(n >> 8), byte(n)}, body...)
	case n > 127:
		return append([]byte{e.tag, 0x81, byte(n)}, body...)
	}
	return append([]byte{e.tag, byte(n)}, body...)
}

// descendants lists each element below e, with its parent.
func (e *element) descendants() (list [][2]*element) {
	for _, child := range e.children {
		list = append(append(list, [2]*element{child, e}), child.descendants()...)
	}
	return list
}

var oddValues = []string{
	"", "\x00", "\x01", "\x03", "\x7f", "\x80", "\xff", "\x00\x01", "\xff\x80", "\x07\x81", "\x08\x00", "\xd8\x00",
	"\xff\xfe", "\x01\x00\x00\x00\x00\x00\x00\x00\x00", "\x00\xff\xff\xff\xff\xff\xff\xff\xff", "\x2a\x80\x01",
	"\x2a\x90\x80\x80\x80\x00", "Z\xfcrich", "a_b", "a b", "a\x00b", ".", "..a", ".a", "a.", "a..b", "1.2.3.4",
	"::1", "@a", "a@", "a@b@c", ".a@b", "a..b@c", "a b@c", "a@b.", "\"a\"@b", "spiffe://a..b", "spiffe://a.",
	"spiffe://.a", "spiffe://a b", "spiffe://a/%zz", "spiffe://a:b", "spiffe://[a]", "spiffe://a[", "spiffe://[::1",
	"https://a:1:2", "https://[1.2.3.4]", "spiffe://%c3%bc", "spiffe://%41", "spiffe://a b@c", "a:b#%", ":a", "1:a",
	"//a..b", "\x7f:", "\x0a\x00\x00\x00\xff\x00\xff\x00",
	"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\x01\x02\x03\x04", "270230000000Z", "2701010000Z",
	"270101000060Z", "270101240000Z", "270101000000+0000", "270101000000+0100", "20270101000000.5Z",
	"20270101000000Z", "2.7e0101000Z", "\x2b\x81\x04\x00\x0a", "\x2b\x81\x04\x00\x21",
	"\x2b\x24\x03\x03\x02\x08\x01\x01\x07", "\x2a\x86\x48\xce\x38\x04\x01", "\x2b\x65\x6e", "\x2b\x65\x71",
	"\x60\x86\x48\x01\x65\x03\x04\x03\x11", "\x55\x1d\x0e", "\x55\x1d\x11", "\x55\x1d\x1e", "\x55\x1d\x36",
}

var oddTags = []byte{0, 1, 2, 3, 4, 5, 6, 12, 16, 18, 19, 20, 22, 23, 24, 26, 28, 30, 31, 0x23, 0x24, 0x2c, 0x30, 0x31,
	0x80, 0x81, 0x82, 0x86, 0x87, 0xa0, 0xa1, 0xa2, 0xa3, 0xa6}

func pick[T any](r *mathrand.Rand, list []T) T { return list[r.IntN(len(list))] }

func mutate(r *mathrand.Rand, der []byte) []byte {
	top, _ := decode(der)
	root := &element{children: top}
	for range 1 + r.IntN(4)/3 {
		all := root.descendants()
		if len(all) == 0 {
			break
		}
		pair := pick(r, all)
		e, parent := pair[0], pair[1]
		at := slices.Index(parent.children, e)
		switch kind := r.IntN(12); {
		case kind == 0:
			e.tag = pick(r, oddTags)
		case kind == 1:
			e.form = 1 + r.IntN(2)
		case kind == 2:
			parent.children = slices.Delete(parent.children, at, at+1)
		case kind == 3:
			parent.children = slices.Insert(parent.children, at, e)
		case kind == 4: // a string in parts
			part := *e
			*e = element{tag: e.tag | 0x20, children: []*element{&part}}
		case kind == 5: // a critical extension
			parent.children = slices.Insert(parent.children, at, &element{tag: 1, value: []byte{0xff}})
		case kind <= 7 && len(e.value) > 0:
			e.value = slices.Clone(e.value)
			e.value[r.IntN(len(e.value))] ^= 1 << r.IntN(8)
		default:
			e.value, e.children = []byte(pick(r, oddValues)), nil
		}
	}
	out := []byte{}
	for _, e := range root.children {
		out = append(out, e.encode()...)
	}
	return out
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// richCA has each extension that Go parses.
func richCA(key crypto.Signer) []byte {
	networks := []*net.IPNet{{IP: net.IP{10, 0, 0, 0}, Mask: net.CIDRMask(8, 32)},
		{IP: net.ParseIP("fd00::"), Mask: net.CIDRMask(9, 128)}}
	raw := func(last int, value string) pkix.Extension {
		return pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, last}, Value: []byte(value)}
	}
	ca := &x509.Certificate{
		SerialNumber: big.NewInt(77), Subject: pkix.Name{Country: []string{"CH"}, CommonName: "Zürich"},
		NotBefore: time.Unix(1e9, 0), NotAfter: time.Unix(4e9, 0),
		IsCA: true, BasicConstraintsValid: true, MaxPathLen: 2, KeyUsage: x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, AuthorityKeyId: []byte{1, 2, 3},
		DNSNames: []string{"*.b.test"}, EmailAddresses: []string{"ca@b.test"},
		IPAddresses: []net.IP{net.IPv6loopback}, URIs: []*neturl.URL{must(neturl.Parse("spiffe://b.test"))},
		PermittedDNSDomains: []string{".b.test"}, PermittedIPRanges: networks,
		PermittedEmailAddresses: []string{"a.b@b.test", "b.test"}, ExcludedURIDomains: []string{"c.test"},
		CRLDistributionPoints: []string{"http://b.test/crl"}, OCSPServer: []string{"http://b.test/ocsp"},
		Policies: []x509.OID{must(x509.ParseOID("2.23.140.1")),
			must(x509.ParseOID("2.25.123456789012345678901"))},
		ExtraExtensions: []pkix.Extension{raw(33, "\x30\x08\x30\x06\x06\x01\x2a\x06\x01\x2b"),
			raw(36, "\x30\x06\x80\x01\x01\x81\x01\x02"), raw(54, "\x02\x01\x01")},
	}
	return must(x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key))
}

// keyError is what an agent or a workload meets: it parses the key, and passes it on in a JWKS.
func keyError(der []byte) error {
	key, err := x509.ParsePKIXPublicKey(der)
	if err != nil {
		return err
	}
	domain := spiffeid.RequireTrustDomainFromString("b.test")
	jwks, err := jwtbundle.FromJWTAuthorities(domain, map[string]crypto.PublicKey{"k": key}).Marshal()
	if err == nil {
		_, err = jwtbundle.Parse(domain, jwks)
	}
	return err
}

func printVerdict(kind string, der []byte, isOrdinary bool) {
	_, err := x509.ParseCertificate(der)
	if kind == "key" {
		err = keyError(der)
	}
	line := map[string]any{"kind": kind, "der": der, "ordinary": isOrdinary}
	if err != nil {
		line["error"] = err.Error()
	}
	event(line)
}

func authorities(context.Context) error {
	_, edwards, _ := ed25519.GenerateKey(nil)
	keys := []crypto.Signer{must(rsa.GenerateKey(rand.Reader, 2048)), edwards}
	for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521(), elliptic.P224()} {
		keys = append(keys, must(ecdsa.GenerateKey(curve, rand.Reader)))
	}
	var certs, publicKeys [][]byte
	for i, key := range keys {
		certs = append(certs, richCA(key))
		publicKeys = append(publicKeys, must(x509.MarshalPKIXPublicKey(key.Public())))
		printVerdict("cert", certs[i], true)
		printVerdict("key", publicKeys[i], true)
	}
	for block, rest := pem.Decode(must(os.ReadFile(*roots))); block != nil; block, rest = pem.Decode(rest) {
		printVerdict("cert", block.Bytes, true)
	}
	r := mathrand.New(mathrand.NewPCG(*seed, 0))
	for i := range *count {
		if i%10 == 0 {
			printVerdict("key", mutate(r, pick(r, publicKeys)), false)
		} else {
			printVerdict("cert", mutate(r, pick(r, certs)), false)
		}
	}
	return nil
}
