package main

// The command "attest -ca FILE,KEY" attests agents with x509pop. Unlike a join token, that gives them selectors.

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	agentv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/agent/v1"
	"github.com/spiffe/spire-api-sdk/proto/spire/api/types"
	"google.golang.org/grpc"
)

// An attestor attests agent i, and returns the chain of its SVID.
type attestor func(cc *grpc.ClientConn, i int, csr []byte) ([][]byte, error)

// popMessage is a challenge or its response.
type popMessage struct {
	Signature struct {
		Nonce []byte `json:"nonce"`
		R     []byte `json:"r"`
		S     []byte `json:"s"`
	} `json:"ecdsa_signature"`
}

// popAttestor issues the certificates of n machines in advance. They share one key.
func popAttestor(n int) (attestor, error) {
	if len(popCA) != 2 {
		return nil, errors.New("-ca needs a certificate file and a key file, separated by a comma")
	}
	ca, err := tls.LoadX509KeyPair(popCA[0], popCA[1])
	if err != nil {
		return nil, err
	}
	_, key := newCSR()
	payloads := make([][]byte, n)
	for i := range payloads {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: fmt.Sprintf("%s-%d", *tag, i)},
			NotBefore: ca.Leaf.NotBefore, NotAfter: ca.Leaf.NotAfter,
			KeyUsage: x509.KeyUsageDigitalSignature}
		der, err := x509.CreateCertificate(rand.Reader, template, ca.Leaf, key.Public(), ca.PrivateKey)
		check(err)
		payloads[i], err = json.Marshal(map[string][][]byte{"certificates": {der}})
		check(err)
	}
	return func(cc *grpc.ClientConn, i int, csr []byte) ([][]byte, error) {
		return attestByPop(cc, payloads[i], key, csr)
	}, nil
}

func answerChallenge(challenge []byte, key *ecdsa.PrivateKey) ([]byte, error) {
	var in, out popMessage
	if err := json.Unmarshal(challenge, &in); err != nil {
		return nil, err
	}
	out.Signature.Nonce = make([]byte, len(in.Signature.Nonce))
	rand.Read(out.Signature.Nonce)
	digest := sha256.Sum256(slices.Concat(in.Signature.Nonce, out.Signature.Nonce))
	r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
	if err != nil {
		return nil, err
	}
	out.Signature.R, out.Signature.S = r.Bytes(), s.Bytes()
	return json.Marshal(out)
}

func attestByPop(cc *grpc.ClientConn, payload []byte, key *ecdsa.PrivateKey, csr []byte) ([][]byte, error) {
	s, err := beginAttestation(ctx, cc, &types.AttestationData{Type: "x509pop", Payload: payload}, csr)
	if err != nil {
		return nil, err
	}
	resp, err := s.Recv()
	if err != nil {
		return nil, err
	}
	answer, err := answerChallenge(resp.GetChallenge(), key)
	if err != nil {
		return nil, err
	}
	step := &agentv1.AttestAgentRequest_ChallengeResponse{ChallengeResponse: answer}
	if err := s.Send(&agentv1.AttestAgentRequest{Step: step}); err != nil {
		return nil, err
	}
	resp, err = s.Recv()
	return resp.GetResult().GetSvid().GetCertChain(), err
}
