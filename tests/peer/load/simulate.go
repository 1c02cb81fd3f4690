package main

// The subcommand "simulate": many agents that stay connected. Each line on standard input is a command, and each
// command prints one JSON line. The process exits at the end of its input, or after -d.

import (
	"bufio"
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	bundlev1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/bundle/v1"
	entryv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/entry/v1"
	"github.com/spiffe/spire-api-sdk/proto/spire/api/types"
	"google.golang.org/protobuf/proto"
)

// trust is a bundle, shared by all agents that have it.
type trust struct {
	pool     *x509.CertPool
	tainted  map[string]bool // has the key ID of every CA
	verified sync.Map
}

func newTrust(bundle *types.Bundle) *trust {
	t := &trust{pool: x509.NewCertPool(), tainted: map[string]bool{}}
	for _, authority := range bundle.X509Authorities {
		cert, err := x509.ParseCertificate(authority.Asn1)
		check(err)
		t.pool.AddCert(cert)
		t.tainted[string(cert.SubjectKeyId)] = authority.Tainted
	}
	return t
}

func (t *trust) verifyServer(raw [][]byte, _ [][]*x509.Certificate) error {
	verify := func() error { return tlsConfig(t.pool, nil).VerifyPeerCertificate(raw, nil) }
	once, _ := t.verified.LoadOrStore(string(raw[0]), sync.OnceValue(verify))
	return once.(func() error)()
}

// issuerOf returns the key ID of the CA that a certificate names, or "" if the bundle lacks that CA.
func (t *trust) issuerOf(cert []byte) string {
	for keyID := range t.tainted {
		if bytes.Contains(cert, []byte(keyID)) {
			return keyID
		}
	}
	return ""
}

// A plan moves the next renewal of every SVID to a random moment within a period.
type plan struct {
	madeAt      time.Time
	renewWithin time.Duration
	caughtUp    atomic.Int64 // the agents that have been settled at least once with this plan
	urgent      atomic.Int64 // the urgent ones among them
}

// A probe is a new entry on its way to an agent.
type probe struct {
	entryID     string
	deliveredAt time.Time
	signedAt    chan time.Time
}

type simulation struct {
	agents         []*simulatedAgent
	key            *ecdsa.PrivateKey
	csr, publicKey []byte
	bundles        sync.Map
	currentPlan    atomic.Pointer[plan]
	syncInterval   atomic.Int64 // a time.Duration; 0: the agents use the calls of trefoil-agent
	urgentEvery    atomic.Int64

	settled, handshakes, abandoned, signed, expired, revoked, polls atomic.Int64

	mu       sync.Mutex
	failures map[string]int
}

var addressPattern = regexp.MustCompile(`[0-9.]+:[0-9]+(->)?`)

func (s *simulation) failed(err error) {
	text := addressPattern.ReplaceAllString(err.Error(), "")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures[text[:min(len(text), 100)]]++
}

func (s *simulation) trustOf(hash string, message []byte) *trust {
	once, _ := s.bundles.LoadOrStore(hash, sync.OnceValue(func() *trust {
		bundle := &types.Bundle{}
		check(proto.Unmarshal(message, bundle))
		return newTrust(bundle)
	}))
	return once.(func() *trust)()
}

// choosePortLate sets IP_BIND_ADDRESS_NO_PORT. Without it, bind searches the ports of all agents' addresses.
func choosePortLate(_, _ string, raw syscall.RawConn) error {
	const option = 24
	return raw.Control(func(fd uintptr) { syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, option, 1) })
}

func newSimulation() (*simulation, error) {
	agents, err := loadAgents()
	if err != nil {
		return nil, err
	}
	cc, err := admin()
	if err != nil {
		return nil, err
	}
	defer cc.Close()
	bundle, err := bundlev1.NewBundleClient(cc).GetBundle(ctx, &bundlev1.GetBundleRequest{})
	if err != nil {
		return nil, err
	}
	s, bootstrap := &simulation{failures: map[string]int{}}, newTrust(bundle)
	s.csr, s.key = newCSR()
	for i, self := range agents {
		n, leaf := *first+i, self.cert.Leaf
		self.cert.Leaf = nil
		// All agents have attested within minutes. At half-life, they would all renew during some phase.
		renewAt := leaf.NotAfter.Add(-leaf.NotAfter.Sub(leaf.NotBefore) / 10)
		s.agents = append(s.agents, &simulatedAgent{
			simulation: s, agent: self, trust: bootstrap, number: int64(n),
			server: n, allowance: leastAllowance, woken: make(chan struct{}, 1),
			source: net.IPv4(127, byte(16+n>>16), byte(n>>8), byte(n)), // each agent has its own address
			own:    lifetime{bootstrap.issuerOf(leaf.Raw), renewAt, leaf.NotAfter, serialOf(leaf.Raw)}})
	}
	s.publicKey, err = x509.MarshalPKIXPublicKey(&s.key.PublicKey)
	return s, err
}

// start starts the agents as fast as the servers take them, a few at a time.
func (s *simulation) start() {
	const busyAgents = 16
	for i, a := range s.agents {
		for int64(i)-s.settled.Load() >= busyAgents {
			time.Sleep(5 * time.Millisecond)
		}
		go a.run()
	}
}

func (s *simulation) renew(within time.Duration) {
	s.currentPlan.Store(&plan{madeAt: time.Now(), renewWithin: within})
	s.wake()
}

func (s *simulation) wake() {
	for _, a := range s.agents {
		if conn := a.waiting.Load(); conn != nil {
			conn.SetReadDeadline(time.Now())
		}
		select {
		case a.woken <- struct{}{}:
		default:
		}
	}
}

// probe creates n entries in turn, each for a random agent, and deletes them again.
func (s *simulation) probe(n int, r *row) error {
	cc, err := admin()
	if err != nil {
		return err
	}
	defer cc.Close()
	client := entryv1.NewEntryClient(cc)
	var ids []string
	var delivered, signed []float64
	for i := range n {
		a := s.agents[rand.N(len(s.agents))]
		p := &probe{entryID: fmt.Sprintf("probe-%x", rand.Uint64()), signedAt: make(chan time.Time, 1)}
		entry := newEntry(i, a.id)
		entry.Id, entry.SpiffeId = p.entryID, spiffeID(p.entryID)
		a.probe.Store(p)
		began := time.Now()
		request := &entryv1.BatchCreateEntryRequest{Entries: []*types.Entry{entry}}
		response, err := client.BatchCreateEntry(ctx, request)
		if err == nil {
			err = good(response.Results[0].Status)
		}
		if err != nil {
			return err
		}
		select {
		case at := <-p.signedAt:
			delivered = append(delivered, p.deliveredAt.Sub(began).Seconds()*1e3)
			signed = append(signed, at.Sub(began).Seconds()*1e3)
		case <-time.After(patience):
			return errors.New("an entry did not reach its agent")
		}
		ids = append(ids, p.entryID)
		time.Sleep(randomPart(*every * 2))
	}
	r.add("delivered_ms", delivered)
	r.add("signed_ms", signed)
	_, err = client.BatchDeleteEntry(ctx, &entryv1.BatchDeleteEntryRequest{Ids: ids})
	return err
}

func (s *simulation) report(r *row) {
	r.add("settled", s.settled.Load())
	if latest := s.currentPlan.Load(); latest != nil {
		r.add("caught_up", latest.caughtUp.Load())
		r.add("urgent_caught_up", latest.urgent.Load())
	}
	r.add("handshakes", s.handshakes.Load())
	r.add("abandoned", s.abandoned.Load())
	r.add("signed", s.signed.Load())
	r.add("polls", s.polls.Load())
	r.add("expired", s.expired.Load())
	r.add("revoked", s.revoked.Load())
	r.add("client_s", ownCPU())
	s.mu.Lock()
	defer s.mu.Unlock()
	r.add("failures", s.failures)
}

func simulate() error {
	time.AfterFunc(*length, func() { check(errors.New("the time of -d is over")) })
	debug.SetGCPercent(200)
	s, err := newSimulation()
	for lines := bufio.NewScanner(os.Stdin); err == nil && lines.Scan(); {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		n, _ := strconv.Atoi(argument)
		r := newRow(command)
		switch command {
		case "start":
			go s.start()
		case "renew":
			s.renew(time.Duration(n) * time.Second)
		case "urgent":
			s.urgentEvery.Store(int64(n))
		case "poll":
			s.syncInterval.Store(int64(time.Duration(n) * time.Second))
			s.wake()
		case "probe":
			err = s.probe(n, r)
		case "report":
			s.report(r)
		default:
			err = fmt.Errorf("unknown command %q: use start, renew, urgent, poll, probe or report", command)
		}
		r.print()
	}
	return err
}
