// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"time"
)

const upstreamConfig = `
  UpstreamAuthority "disk" { plugin_data { cert_file_path = "%[1]s/root.pem" key_file_path = "%[1]s/root.key" } }`

const nestedConfig = `
  UpstreamAuthority "spire" { plugin_data { server_address = %q server_port = %q workload_api_socket = %q } }`

// Nested is the name of the server of StartNested.
const Nested = "nested"

// StartNested starts a cluster of one node below the first node. The agent must give it a downstream identity.
func (c *Cluster) StartNested(agent *Agent) (*Node, error) {
	n, err := c.Spare(Nested)
	if err != nil {
		return nil, err
	}
	n.upstream = fmt.Sprintf(nestedConfig, c.Nodes[0].Host, apiPort, agent.Socket)
	if err := n.furnish(); err != nil {
		return nil, err
	}
	return n, n.Start("-bootstrap")
}

// Root is an upstream CA.
type Root struct {
	ID        string
	cert, key []byte
}

// NewRoot creates an upstream CA.
func NewRoot() (Root, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Root{}, err
	}
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, SubjectKeyId: []byte(rand.Text())[:20],
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(10, 0, 0)}
	cert, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	if err != nil {
		return Root{}, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	return Root{hex.EncodeToString(root.SubjectKeyId), cert, private}, err
}

// InstallRoot replaces the files that all nodes share. It excludes Node.Start, because a node exits if its start finds
// an incomplete file or a key of another certificate. A running node only retries later. RestoreVolume and StartClone
// return before the node has read the files, so they can still overlap with the replacement.
func (c *Cluster) InstallRoot(root Root) error {
	for _, n := range c.Nodes {
		n.lock.Lock()
		defer n.lock.Unlock()
	}
	return root.write(c.Dir())
}

func (r Root) write(dir string) error {
	return errors.Join(writePEM(dir+"/root.pem", "CERTIFICATE", r.cert),
		writePEM(dir+"/root.key", "PRIVATE KEY", r.key))
}

func writePEM(path, kind string, der []byte) error {
	return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}
