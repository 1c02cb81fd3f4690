// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spiffe/go-spiffe/v2/svid/jwtsvid"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
)

// consumer follows the protocol that tests/e2e/lib/consumers.py describes.
type consumer struct {
	client *workloadapi.Client
	x509   *workloadapi.X509Source
	jwt    *workloadapi.JWTSource
}

func (c consumer) svid() (string, error) {
	svid, err := c.x509.GetX509SVID()
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(svid.Certificates[0].Raw), nil
}

func (c consumer) verify(encoded []string) error {
	var chain []*x509.Certificate
	for _, text := range encoded {
		der, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return err
		}
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		chain = append(chain, cert)
	}
	_, _, err := x509svid.Verify(chain, c.x509)
	return err
}

func (c consumer) token(ctx context.Context, audience string) (string, error) {
	svid, err := c.jwt.FetchJWTSVID(ctx, jwtsvid.Params{Audience: audience})
	if err != nil {
		return "", err
	}
	return svid.Marshal(), nil
}

func (c consumer) fetch(ctx context.Context, times string) error {
	n, err := strconv.Atoi(times)
	for i := 0; i < n && err == nil; i++ {
		_, err = c.client.FetchX509SVID(ctx)
	}
	return err
}

func (c consumer) execute(ctx context.Context, words []string) (string, error) {
	switch words[0] {
	case "svid":
		return c.svid()
	case "verify":
		return "", c.verify(words[2:])
	case "token":
		return c.token(ctx, words[1])
	case "validate":
		_, err := jwtsvid.ParseAndValidate(words[3], c.jwt, []string{words[2]})
		return "", err
	case "fetch":
		return "", c.fetch(ctx, words[1])
	}
	panic("unknown command " + words[0])
}

func consume(ctx context.Context) (err error) {
	var c consumer
	if c.client, err = workloadapi.New(ctx, workloadapi.WithAddr("unix://"+*socket)); err != nil {
		return err
	}
	if c.x509, err = workloadapi.NewX509Source(ctx, workloadapi.WithClient(c.client)); err != nil {
		return err
	}
	if c.jwt, err = workloadapi.NewJWTSource(ctx, workloadapi.WithClient(c.client)); err != nil {
		return err
	}
	commands := bufio.NewScanner(os.Stdin)
	for commands.Scan() {
		if result, err := c.execute(ctx, strings.Fields(commands.Text())); err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println("ok", result)
		}
	}
	return commands.Err()
}
