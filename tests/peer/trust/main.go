// SPDX-License-Identifier: Apache-2.0

// trust: the other side of trust, on go-spiffe. One JSON line on stdout for each thing that happens; SIGTERM ends it.
//
//	main.go      flags, the table of subcommands
//	bundles.go   bundle endpoints and their readers
//	workload.go  workloads that ask each other by mTLS, and what the Workload API tells them
//	probe.go     a workload that keeps making new Workload API calls
//	consumer.go  a workload that a test controls through its input
//	broker.go    a client of the Broker API
//	authorities.go  generated CAs and keys, with Go's verdicts
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"
)

var (
	fs = flag.NewFlagSet("trust", flag.ExitOnError)

	td      = fs.String("td", "example.org", "fetch, watch, serve: trust domain of the bundle; broker: of a partner")
	url     = fs.String("url", "", "fetch, watch: bundle endpoint; ask: whom (https with -workload; http without); broker: the Broker API")
	spiffe  = fs.String("spiffe", "", "fetch, watch: SPIFFE ID of the endpoint (profile https_spiffe); ask: of who answers")
	bundle  = fs.String("bundle", "", "fetch, watch: file with the bundle that -spiffe is verified with; serve: the bundle, read for each answer")
	roots   = fs.String("roots", "", "fetch, watch: PEM file of the roots of profile https_web; authorities: CAs")
	every   = fs.Duration("every", 100*time.Millisecond, "watch, ask, probe: interval")
	addr    = fs.String("addr", "127.0.0.1:0", "serve, answer: where to listen")
	cert    = fs.String("cert", "", "serve: PEM file of the certificate")
	key     = fs.String("key", "", "serve: PEM file of its key")
	socket  = fs.String("workload", "", "answer, ask, bundles, probe, consume, broker: path of the Workload API's socket")
	allow   = fs.String("allow", "", "answer: SPIFFE IDs and trust domains, with commas between, that are answered")
	timeout = fs.Duration("timeout", 10*time.Second, "fetch, ask, probe, broker: of one request")
	pid     = fs.Int("pid", 0, "broker: the process whose SVIDs to fetch")
	seed    = fs.Uint64("seed", 1, "authorities: of the mutations")
	count   = fs.Int("n", 1000, "authorities: how many mutations")
)

var commands = []struct {
	name, help string
	do         func(context.Context) error
}{
	{"fetch", "fetch a bundle once and print its document", fetch},
	{"watch", "follow a bundle: a line for each update and error", watch},
	{"serve", "be a bundle endpoint", serve},
	{"answer", "be a workload that answers HTTP over mTLS", answer},
	{"ask", "ask another workload each -every, on a new connection; a line for each failure, and one at the end", ask},
	{"bundles", "follow the Workload API: a line for each set of X.509-SVIDs (their authorities) and bundles", bundles},
	{"probe", "fetch an X509-SVID and a new JWT-SVID at each interval; a line for each round", probe},
	{"consume", "hold an X.509 source and a JWT source, and answer the commands on the input", consume},
	{"broker", "fetch and verify another process's SVIDs through the Broker API", broker},
	{"authorities", "print the CAs of -roots, and generated CAs and keys, each with Go's verdict", authorities},
}

func main() {
	if len(os.Args) > 1 {
		for _, c := range commands {
			if c.name == os.Args[1] {
				fs.Parse(os.Args[2:])
				ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
				defer stop()
				if err := c.do(ctx); err != nil && ctx.Err() == nil {
					fmt.Fprintf(os.Stderr, "trust %s: %v\n", c.name, err)
					os.Exit(1)
				}
				return
			}
		}
	}
	var help strings.Builder
	for _, c := range commands {
		fmt.Fprintf(&help, "  %-8s %s\n", c.name, c.help)
	}
	fmt.Fprintf(os.Stderr, "usage: trust COMMAND [flags]\n\n%s\n", help.String())
	fs.PrintDefaults()
	os.Exit(2)
}

var printing sync.Mutex

// event prints a line.
func event(line any) {
	printing.Lock()
	defer printing.Unlock()
	json.NewEncoder(os.Stdout).Encode(line)
}
