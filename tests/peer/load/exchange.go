package main

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
)

var (
	oidcToken = fs.String("token", "", "exchange: the OIDC token")
	csrFile   = fs.String("csr", "", "exchange: a file with the CSR")
)

// exchange trades a token for X509-SVIDs, each on a new connection with HTTP/1.1 or (-mode h2) HTTP/2.
// With -mode flood, each worker keeps a connection from its own loopback address, and expects the status 401.
// With -mode reconnect, such a worker opens a connection for each request.
func exchange() error {
	csr, err := os.ReadFile(*csrFile)
	if err != nil {
		return err
	}
	flood := *mode == "flood" || *mode == "reconnect"
	clients := make([]http.Client, *workers)
	for w := range clients {
		dialer := &net.Dialer{}
		if flood {
			dialer.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 1, byte(w>>8), byte(w))}
		}
		clients[w].Transport = &http.Transport{
			DialContext:       dialer.DialContext,
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
			ForceAttemptHTTP2: *mode == "h2",
			DisableKeepAlives: *mode != "flood",
		}
	}
	r := newRow("exchange")
	err = run(r, func(w, _ int) (int, error) {
		request, err := http.NewRequest("POST", "https://"+addrs[0]+"/x509", bytes.NewReader(csr))
		check(err)
		request.Header.Set("Authorization", "Bearer "+*oidcToken)
		answer, err := clients[w].Do(request)
		if err != nil {
			return 0, err
		}
		if flood && answer.StatusCode == http.StatusUnauthorized {
			io.Copy(io.Discard, answer.Body)
			return 1, answer.Body.Close()
		}
		_, err = sized(answer)
		return 1, err
	})
	if err == nil {
		r.print()
	}
	return err
}
