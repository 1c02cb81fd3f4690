package main

// One simulated trefoil-agent. It makes the real agent's calls in the same order, and gives up on a server after the
// same timeouts (src/agent/sync, src/grpc/channel.c). It saves only work that no server can notice: all agents share
// one key, and each bundle and server certificate is parsed and verified once.

import (
	"bytes"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"time"
)

const (
	quickConnect   = 2 * time.Second
	slowDial       = 3 * time.Second
	slowHandshake  = 5 * time.Second
	firstPatience  = 10 * time.Second
	maxHandshake   = 2 * time.Minute
	leastAllowance = 2 * time.Second
	firstPause     = 250 * time.Millisecond
	longestPause   = 5 * time.Second
	switchWithin   = 5 * time.Minute
	switchAfterMax = 15 * time.Minute
	syncTimeout    = 10 * time.Second
	keysInACall    = 16
)

var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 2 * time.Second, Count: 3}

var errNoSVID = errors.New("the server returned no usable SVID")

type lifetime struct {
	issuer          string // the key ID of the CA; empty: there is no SVID yet
	renewAt, expiry time.Time
	serial          [16]byte
}

// An item is an entry with its SVID, or a bundle.
type item struct {
	hash, entryID string
	key           uint64 // see holdingKey
	lifetime
}

type simulatedAgent struct {
	*simulation
	*agent
	number int64
	source net.IP
	own    lifetime
	items  []*item
	trust  *trust
	plan   *plan // the last one that it has followed
	met    *plan // the last one with which it has been settled

	conn           *lightConn
	waiting        atomic.Pointer[lightConn] // `conn`, for the goroutine that wakes the agent
	woken          chan struct{}             // wakes a polling agent that has no connection
	server         int
	connectsSlowly bool
	allowance      time.Duration
	pause          time.Duration // between attempts
	timedOut       time.Duration // the sum of the attempts that have failed since the last connection
	switchAt       time.Time     // when it starts to use its renewed SVID; zero: it already does
	news           news
	await          *lightCall
	nextPing       time.Time
	mustSync       bool
	hasReported    bool // its holdings, on this connection
	isSettled      bool
	probe          atomic.Pointer[probe]
}

func randomPart(d time.Duration) time.Duration { return time.Duration(rand.Float64() * float64(d)) }

func (a *simulatedAgent) run() {
	for {
		err := a.serve()
		wasSynced := !a.mustSync
		a.settle(false)
		a.disconnect()
		if errors.Is(err, errGoAway) {
			a.server++
		} else if err != nil {
			a.backOff(err, wasSynced)
		}
	}
}

func (a *simulatedAgent) backOff(err error, wasSynced bool) {
	a.failed(err)
	a.server++
	if a.pause = min(max(2*a.pause, firstPause), max(longestPause, a.news.reconnectSpread)); wasSynced {
		a.pause = 0
		time.Sleep(randomPart(a.news.reconnectSpread))
	}
	time.Sleep(a.pause/2 + randomPart(a.pause*6/10))
}

// serve uses one connection. It returns nil when the agent wants a new one for its renewed SVID.
func (a *simulatedAgent) serve() error {
	a.mustSync, a.hasReported = true, false
	if err := a.connect(); err != nil {
		return err
	}
	a.followPlan()
	if err := a.sync(a.dueItems(), !time.Now().Before(a.own.renewAt)); err != nil {
		return err
	}
	for {
		a.followPlan()
		now, due := time.Now(), a.dueItems()
		var err error
		switch {
		case a.syncInterval.Load() > 0:
			a.runStock()
		case a.conn.draining:
			return errGoAway
		case !now.Before(a.own.renewAt):
			return a.renew()
		case a.mustSync:
			err = a.sync(nil, false)
		case len(due) > 0:
			err = a.sync(due, false)
		case !a.switchAt.IsZero() && !now.Before(a.switchAt):
			return nil
		default:
			a.settle(true)
			err = a.idle()
		}
		if err != nil {
			return err
		}
	}
}

func (a *simulatedAgent) settle(isSettled bool) {
	if isSettled && !a.isSettled {
		a.settled.Add(1)
	} else if !isSettled && a.isSettled {
		a.settled.Add(-1)
	}
	a.isSettled = isSettled
	if isSettled && a.met != a.plan {
		a.met = a.plan
		a.plan.caughtUp.Add(1)
		if a.isUrgent() {
			a.plan.urgent.Add(1)
		}
	}
}

// --- connections ---

var turnstile = make(chan struct{}, 4)

// awaitTurn lets agents whose server has responded go first. Otherwise they would queue for seconds behind thousands
// that want to connect, and then all answer at once. A real agent does not wait for the CPU time of other agents.
func awaitTurn() {
	turnstile <- struct{}{}
	runtime.Gosched()
	<-turnstile
}

// searchingConn sends the ClientHello to one server after the other, until one responds. A new ClientHello for each
// attempt would make the simulator the bottleneck while the servers are overloaded.
type searchingConn struct {
	net.Conn // nil until the first Write returns
	agent    *simulatedAgent
	unread   []byte
}

func (c *searchingConn) Write(data []byte) (int, error) {
	if c.Conn != nil {
		return c.Conn.Write(data)
	}
	for err := c.tryAll(data); err != nil; err = c.tryAll(data) {
		c.agent.backOff(err, false)
	}
	return len(data), nil
}

func (c *searchingConn) Read(into []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(into)
	}
	n := copy(into, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *searchingConn) tryAll(hello []byte) (err error) {
	a, refused := c.agent, make([]bool, len(addrs))
	for _, quickly := range []bool{true, false} {
		for i := range addrs {
			server := (a.server + i) % len(addrs)
			if refused[server] || quickly && (a.connectsSlowly || a.handshakeTimeout() > slowHandshake) {
				continue
			}
			awaitTurn()
			began := time.Now()
			if err = c.try(addrs[server], hello, quickly); err == nil {
				a.server, a.connectsSlowly, a.timedOut = server, time.Since(began) >= quickConnect, 0
				return nil
			}
			a.timedOut += time.Since(began)
			if refused[server] = time.Since(began) < quickConnect*3/4; !refused[server] {
				a.abandoned.Add(1)
			}
		}
	}
	return err
}

func (c *searchingConn) try(address string, hello []byte, quickly bool) error {
	dialer, handshake := net.Dialer{Timeout: slowDial, KeepAliveConfig: keepAlive}, c.agent.handshakeTimeout()
	if quickly {
		dialer.Timeout, handshake = quickConnect, quickConnect
	} else if handshake > slowHandshake {
		dialer.Timeout = handshake
	}
	dialer.LocalAddr, dialer.Control = &net.TCPAddr{IP: c.agent.source}, choosePortLate
	tcp, err := dialer.Dial("tcp", address)
	if err != nil {
		return err
	}
	first := make([]byte, 1)
	tcp.SetDeadline(time.Now().Add(handshake))
	if _, err = tcp.Write(hello); err == nil {
		_, err = tcp.Read(first)
	}
	if err != nil {
		tcp.Close()
		return err
	}
	c.Conn, c.unread = tcp, first
	return nil
}

func (a *simulatedAgent) handshakeTimeout() time.Duration {
	return max(slowHandshake, min(4*a.news.reconnectSpread, maxHandshake, firstPatience+a.timedOut))
}

func (a *simulatedAgent) connect() error {
	awaitTurn()
	if a.isUrgent() {
		return a.handshake(&searchingConn{agent: a}, "h2", "trefoil-urgent-1")
	}
	return a.handshake(&searchingConn{agent: a}, "h2")
}

func (a *simulatedAgent) isUrgent() bool {
	every := a.urgentEvery.Load()
	return every > 0 && a.number%every == 0
}

func (a *simulatedAgent) handshake(tcp net.Conn, protocols ...string) error {
	secure := tls.Client(tcp, &tls.Config{
		NextProtos: protocols, Certificates: []tls.Certificate{a.cert},
		CurvePreferences:   []tls.CurveID{tls.X25519},
		InsecureSkipVerify: true, VerifyPeerCertificate: a.trust.verifyServer})
	conn, err := newLightConn(secure), secure.Handshake()
	for err == nil && !conn.ready {
		err = conn.step()
	}
	if err != nil {
		tcp.Close()
		return err
	}
	conn.SetDeadline(time.Time{})
	a.conn, a.switchAt = conn, time.Time{}
	a.waiting.Store(conn)
	a.handshakes.Add(1)
	return nil
}

func (a *simulatedAgent) disconnect() {
	if a.conn != nil {
		a.waiting.Store(nil)
		a.conn.Close()
		a.conn, a.await = nil, nil
	}
}

// call fails if the server stays silent for longer than the agent allows. No workload waits for it.
func (a *simulatedAgent) call(path string, request []byte, signs bool) ([]byte, error) {
	began, call := time.Now(), a.conn.begin(path, request)
	timeout := syncTimeout
	if signs {
		timeout = callTimeout
	}
	deadline := began.Add(min(max(a.allowance, a.news.reconnectSpread), timeout))
	for !call.done {
		a.conn.SetReadDeadline(deadline)
		err := a.conn.step()
		if errors.Is(err, os.ErrDeadlineExceeded) && time.Now().Before(deadline) {
			continue // woken for a new plan
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			a.allowance = min(2*a.allowance, callTimeout)
		}
		if err != nil {
			return nil, err
		}
	}
	a.allowance = min(max(2*time.Since(began), a.allowance/2, leastAllowance), callTimeout)
	return call.message()
}

// idle keeps a call of Await open, and returns after one event.
func (a *simulatedAgent) idle() error {
	if a.await != nil && a.await.done {
		message, err := a.await.message()
		a.await = nil
		if err == nil {
			latest := parseNews(message)
			a.mustSync, a.news = latest.mark != a.news.mark, latest
		}
		return err
	}
	now := time.Now()
	if a.await == nil {
		a.await, a.nextPing = a.conn.begin(awaitPath, awaitRequest(a.news)), now.Add(a.news.pingEvery)
	}
	if a.conn.pingedAt.IsZero() && !now.Before(a.nextPing) {
		a.conn.ping()
		a.nextPing = now.Add(a.news.pingEvery)
	}
	pingDeadline := a.nextPing
	if !a.conn.pingedAt.IsZero() {
		pingDeadline = a.conn.pingedAt.Add(max(a.allowance*7/10, a.news.pingEvery/8) + 100*time.Millisecond)
	}
	a.conn.SetReadDeadline(a.nextEvent(pingDeadline))
	if a.plan != a.currentPlan.Load() || a.syncInterval.Load() > 0 {
		return nil
	}
	err := a.conn.step()
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	if !a.conn.pingedAt.IsZero() && !time.Now().Before(pingDeadline) {
		a.allowance = min(2*a.allowance, callTimeout)
		return errors.New("the server did not answer a PING")
	}
	return nil
}

func (a *simulatedAgent) nextEvent(next time.Time) time.Time {
	sooner := func(at time.Time) {
		if !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	sooner(a.own.renewAt)
	sooner(a.switchAt)
	for _, it := range a.items {
		sooner(it.renewAt)
	}
	return next
}

// --- SVIDs ---

func (a *simulatedAgent) lifetimes() []*lifetime {
	out := []*lifetime{&a.own}
	for _, it := range a.items {
		if it.issuer != "" {
			out = append(out, &it.lifetime)
		}
	}
	return out
}

func (a *simulatedAgent) followPlan() {
	if latest := a.currentPlan.Load(); latest != a.plan {
		a.plan = latest
		for _, svid := range a.lifetimes() {
			svid.renewAt = latest.madeAt.Add(randomPart(latest.renewWithin))
		}
	}
}

func (a *simulatedAgent) dueItems() (due []*item) {
	now := time.Now()
	for _, it := range a.items {
		if it.entryID != "" && !now.Before(it.renewAt) && len(due) < keysInACall {
			due = append(due, it)
		}
	}
	return due
}

// accept replaces an SVID. It returns the new chain, or nil if the message has none that the bundle knows.
func (a *simulatedAgent) accept(svid *lifetime, message []byte) [][]byte {
	chain, expiry := parseSVID(message)
	if len(chain) == 0 {
		return nil
	}
	issuer, now := a.trust.issuerOf(chain[len(chain)-1]), time.Now()
	if issuer == "" {
		return nil
	}
	if svid.issuer != "" && now.After(svid.expiry) {
		a.expired.Add(1)
	}
	life := expiry.Sub(now)
	*svid = lifetime{issuer, now.Add(life*45/100 + randomPart(life/10)), expiry, serialOf(chain[0])}
	if a.trust.tainted[issuer] {
		svid.renewAt = now.Add(longestPause)
	}
	a.signed.Add(1)
	return chain
}

func (a *simulatedAgent) acceptOwn(response []byte) error {
	chain := a.accept(&a.own, bytes.Clone(fieldAt(response, 1)))
	if chain == nil {
		return errNoSVID
	}
	a.cert = tls.Certificate{Certificate: chain, PrivateKey: a.key}
	return nil
}

func (a *simulatedAgent) renew() error {
	a.settle(false)
	response, err := a.call(renewPath, renewRequest(a.csr), true)
	if err != nil {
		return err
	}
	return a.acceptOwn(response)
}

func (a *simulatedAgent) setBundle(latest *trust) {
	a.trust = latest
	for _, svid := range a.lifetimes() {
		isTainted, isKnown := latest.tainted[svid.issuer]
		if !isKnown {
			a.revoked.Add(1)
		}
		if isTainted || !isKnown {
			svid.renewAt = time.Now()
		}
	}
}

// --- the call Sync ---

func (a *simulatedAgent) syncRequest(due []*item, renews bool) (request []byte) {
	if a.mustSync {
		var hashes []byte
		for _, it := range a.items {
			hashes = append(hashes, it.hash...)
		}
		request = withBytes(request, 1, hashes)
	} else {
		request = withNumber(request, 3, 1)
	}
	for _, it := range due {
		request = withBytes(request, 4, withBytes(withBytes(nil, 1, []byte(it.entryID)), 2, a.publicKey))
	}
	if a.mustSync && !a.hasReported {
		request, a.hasReported = withBytes(request, 9, holdings(a.items)), true
	}
	if renews {
		request = withBytes(request, 5, renewRequest(a.csr))
	}
	return request
}

func (a *simulatedAgent) takeItems(response *syncResponse) {
	position := uint64(0)
	a.items = slices.DeleteFunc(a.items, func(*item) bool {
		position++
		return response.outdated[position-1]
	})
	for _, message := range response.items {
		it := &item{hash: string(fieldAt(message, 1)), entryID: string(fieldAt(message, 2, 1))}
		it.key = holdingKey(fieldAt(message, 2))
		if a.items = append(a.items, it); it.entryID == "" {
			a.setBundle(a.trustOf(it.hash, fieldAt(message, 3)))
		} else if p := a.probe.Load(); p != nil && p.entryID == it.entryID {
			p.deliveredAt = time.Now()
		}
	}
}

func (a *simulatedAgent) sync(due []*item, renews bool) error {
	a.settle(false)
	message, err := a.call(syncPath, a.syncRequest(due, renews), renews || len(due) > 0)
	if err != nil {
		return err
	}
	response := parseSyncResponse(message)
	if a.mustSync {
		a.takeItems(&response)
		a.mustSync, a.news = response.more, parseNews(response.news)
		if response.news == nil && !response.more {
			return errors.New("the server does not let the agent watch for changes")
		}
	}
	if renews {
		left := time.Until(a.own.expiry)
		if err := a.acceptOwn(response.renewal); err != nil {
			return err
		}
		after := min(40*a.news.reconnectSpread, switchAfterMax, left/4)
		a.switchAt = time.Now().Add(after + randomPart(min(switchWithin, left/4)))
	}
	for i, it := range due {
		if i >= len(response.results) || a.accept(&it.lifetime, fieldAt(response.results[i], 2)) == nil {
			return errNoSVID
		}
		if p := a.probe.Load(); p != nil && p.entryID == it.entryID && a.probe.CompareAndSwap(p, nil) {
			p.signedAt <- time.Now()
		}
	}
	return nil
}
