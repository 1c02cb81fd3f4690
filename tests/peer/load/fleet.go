package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	agentv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/agent/v1"
	entryv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/entry/v1"
	svidv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/svid/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
)

const (
	callTimeout = 30 * time.Second // these two as the stock agent's
	retryAfter  = 5 * time.Second
	patience    = 2 * time.Minute // less than a server keeps the connection of an admin beside it
)

// A crowd is what the agents of one run share. They share the cores with the servers, too, so they spare
// themselves what a server does not notice: all have one new key, and a server's chain is checked once.
type crowd struct {
	pool    *x509.CertPool
	csr     []byte
	key     *ecdsa.PrivateKey
	checked sync.Map
	began   time.Time

	mu      sync.Mutex
	reached map[string][]time.Duration // by step
	retries map[string]int             // by step and status
	failed  int
}

// A member has one connection at a time, and after a failure it turns to the next server.
type member struct {
	*crowd
	self   *agent
	server int
	cc     *grpc.ClientConn
}

func (m *member) connect() {
	if m.cc != nil {
		m.cc.Close()
	}
	config := tlsConfig(m.pool, m.self)
	verify := config.VerifyPeerCertificate
	config.VerifyPeerCertificate = func(raw [][]byte, _ [][]*x509.Certificate) error {
		once, _ := m.checked.LoadOrStore(string(raw[0]), sync.OnceValue(func() error { return verify(raw, nil) }))
		return once.(func() error)()
	}
	var err error
	m.cc, err = grpc.NewClient("passthrough:"+addrs[m.server%len(addrs)], grpc.WithTransportCredentials(credentials.NewTLS(config)),
		grpc.WithReadBufferSize(0), grpc.WithWriteBufferSize(2048))
	check(err)
}

// step tries until the call succeeds, and notes when that was.
func (m *member) step(name string, call func(context.Context) error) bool {
	for {
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		err := call(limited)
		cancel()
		if m.note(name, err) {
			return err == nil
		}
		time.Sleep(retryAfter/2 + rand.N(retryAfter))
		m.server++
		m.connect()
	}
}

func (c *crowd) note(step string, err error) (over bool) {
	since := time.Since(c.began)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.reached[step] = append(c.reached[step], since)
		return true
	}
	kind := step + ": " + status.Code(err).String()
	if c.retries[kind]++; c.retries[kind] == 1 {
		fmt.Fprintf(os.Stderr, "load: %s: %v\n", step, err)
	}
	if since > patience {
		c.failed++
	}
	return since > patience
}

// comeBack: the agent reads its entries, renews its SVID, and with the new one gets those of its workloads.
func (m *member) comeBack() {
	wanted := &svidv1.BatchNewX509SVIDRequest{}
	read := func(ctx context.Context) error {
		resp, err := entryv1.NewEntryClient(m.cc).GetAuthorizedEntries(ctx, &entryv1.GetAuthorizedEntriesRequest{OutputMask: agentMask})
		for _, e := range resp.GetEntries() {
			wanted.Params = append(wanted.Params, &svidv1.NewX509SVIDParams{EntryId: e.Id, Csr: m.csr})
		}
		return err
	}
	renew := func(ctx context.Context) error {
		resp, err := agentv1.NewAgentClient(m.cc).RenewAgent(ctx, &agentv1.RenewAgentRequest{Params: &agentv1.AgentX509SVIDParams{Csr: m.csr}})
		if err == nil {
			m.self.cert = tls.Certificate{Certificate: resp.Svid.CertChain, PrivateKey: m.key}
		}
		return err
	}
	m.connect()
	if m.step("back", read) && m.step("renewed", renew) {
		m.connect()
		m.step("signed", func(ctx context.Context) error { return sign(ctx, m.cc, wanted) })
	}
}

func (m *member) join(token string) {
	m.connect()
	m.step("attested", func(ctx context.Context) error {
		_, err := attestBy(ctx, m.cc, token, m.csr)
		return err
	})
}

// fleet: all agents come at one moment, and -n new ones among them.
func fleet() error {
	debug.SetGCPercent(400)
	agents, err := loadAgents()
	if err != nil {
		return err
	}
	tokens, err := joinTokens(*count)
	if err != nil {
		return err
	}
	c := &crowd{reached: map[string][]time.Duration{}, retries: map[string]int{}}
	if c.pool, err = roots(); err != nil {
		return err
	}
	c.csr, c.key = newCSR()
	var wg sync.WaitGroup
	before, own := serverCPU(), ownCPU()
	c.began = time.Now()
	for _, i := range rand.Perm(len(agents) + len(tokens)) {
		m := &member{crowd: c, server: i}
		if i < len(agents) {
			m.self = agents[i]
			wg.Go(m.comeBack)
		} else {
			wg.Go(func() { m.join(tokens[i-len(agents)]) })
		}
	}
	wg.Wait()
	r := c.row()
	r.cpu(serverCPU()-before, float64(len(agents)), time.Since(c.began).Seconds())
	r.add("client_s", ownCPU()-own)
	r.print()
	for i, a := range agents {
		check(saveAgent(*first+i, a.cert.PrivateKey.(*ecdsa.PrivateKey), a.cert.Certificate))
	}
	return nil
}

func (c *crowd) row() *row {
	r := newRow("fleet")
	for _, step := range []string{"back", "renewed", "signed", "attested"} {
		d := c.reached[step]
		r.add(step, len(d))
		if len(d) > 0 {
			slices.Sort(d)
			r.add(step+"_p50_s", d[len(d)/2].Seconds())
			r.add(step+"_s", d[len(d)-1].Seconds())
		}
	}
	r.add("retries", c.retries)
	r.add("failed", c.failed)
	return r
}
