package main

// The command "return": each agent comes back once after an outage in which all of its SVIDs have become due.

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"time"

	agentv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/agent/v1"
	bundlev1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/bundle/v1"
	entryv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/entry/v1"
	svidv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/svid/v1"
	"github.com/spiffe/spire-api-sdk/proto/spire/api/types"
)

type workloadKey struct {
	entryID        string
	csr, publicKey []byte
}

type returningAgent struct {
	*agent
	address   string
	roots     *x509.CertPool
	workloads []workloadKey
	csr       []byte
	key       *ecdsa.PrivateKey
	hashes    []byte // of the items that News.Sync has sent
}

// asSPIREAgent uses one connection. If `isDue` is true, it returns the agent's renewed SVID.
func (a *returningAgent) asSPIREAgent(isDue bool) (chain [][]byte, err error) {
	cc, err := dial(a.address, a.roots, a.agent)
	if err != nil {
		return nil, err
	}
	defer cc.Close()
	stream, err := entryv1.NewEntryClient(cc).SyncAuthorizedEntries(ctx)
	if err != nil {
		return nil, err
	}
	stream.Send(&entryv1.SyncAuthorizedEntriesRequest{OutputMask: agentMask}) // Recv reports a failure
	if page, err := stream.Recv(); err != nil || len(page.Entries) != len(a.workloads) {
		return nil, errors.Join(err, errors.New("the sync lacks entries"))
	}
	stream.CloseSend()
	if _, err := stream.Recv(); err != io.EOF {
		return nil, errors.Join(err, errors.New("the sync is not complete"))
	}
	if _, err := bundlev1.NewBundleClient(cc).GetBundle(ctx, &bundlev1.GetBundleRequest{}); err != nil || !isDue {
		return nil, err
	}
	request := &svidv1.BatchNewX509SVIDRequest{}
	for _, w := range a.workloads {
		request.Params = append(request.Params, &svidv1.NewX509SVIDParams{EntryId: w.entryID, Csr: w.csr})
	}
	if err := sign(ctx, cc, request); err != nil {
		return nil, err
	}
	renewed, err := agentv1.NewAgentClient(cc).RenewAgent(ctx, &agentv1.RenewAgentRequest{
		Params: &agentv1.AgentX509SVIDParams{Csr: a.csr}})
	return renewed.GetSvid().GetCertChain(), err
}

// asTrefoilAgent does the same. At first it holds no hashes, like an agent that has restarted.
func (a *returningAgent) asTrefoilAgent(isDue bool) (chain [][]byte, err error) {
	secure, err := tls.Dial("tcp", a.address, tlsConfig(a.roots, a.agent))
	if err != nil {
		return nil, err
	}
	defer secure.Close()
	secure.SetDeadline(time.Now().Add(callTimeout))
	request, wanted := withBytes(nil, 1, a.hashes), 0
	if isDue {
		for _, w := range a.workloads {
			request = withBytes(request, 4, withBytes(withBytes(nil, 1, []byte(w.entryID)), 2, w.publicKey))
		}
		request, wanted = withBytes(request, 5, renewRequest(a.csr)), len(a.workloads)
	}
	conn := newLightConn(secure)
	call := conn.begin(syncPath, request)
	for !call.done {
		if err := conn.step(); err != nil {
			return nil, err
		}
	}
	message, err := call.message()
	if err != nil {
		return nil, err
	}
	response := parseSyncResponse(message)
	for _, item := range response.items {
		a.hashes = append(a.hashes, fieldAt(item, 1)...)
	}
	for _, result := range response.results {
		if fieldAt(result, 2) != nil {
			wanted--
		}
	}
	if wanted != 0 || response.more {
		return nil, errNoSVID
	}
	conn.begin(awaitPath, awaitRequest(parseNews(response.news)))
	for conn.ping(); err == nil && !conn.pingedAt.IsZero(); { // the answer shows that the server has the call
		err = conn.step()
	}
	chain, _ = parseSVID(fieldAt(response.renewal, 1))
	return chain, err
}

// entryIDsByParent asks as an administrator, so that no cache of an agent's calls is filled.
func entryIDsByParent() (map[string][]string, error) {
	cc, err := admin()
	if err != nil {
		return nil, err
	}
	defer cc.Close()
	ids := map[string][]string{}
	request := &entryv1.ListEntriesRequest{PageSize: int32(*page), OutputMask: &types.EntryMask{ParentId: true}}
	for {
		list, err := entryv1.NewEntryClient(cc).ListEntries(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, e := range list.Entries {
			ids[e.ParentId.Path] = append(ids[e.ParentId.Path], e.Id)
		}
		if request.PageToken = list.NextPageToken; request.PageToken == "" {
			return ids, nil
		}
	}
}

func returningAgents() (out []*returningAgent, err error) {
	agents, err := loadAgents()
	if err != nil {
		return nil, err
	}
	pool, err := roots()
	if err != nil {
		return nil, err
	}
	ids, err := entryIDsByParent()
	if err != nil {
		return nil, err
	}
	for i, known := range agents {
		a := &returningAgent{agent: known, address: addrs[i%len(addrs)], roots: pool}
		a.csr, a.key = newCSR()
		for _, id := range ids[a.id.Path] {
			csr, key := newCSR()
			publicKey, err := x509.MarshalPKIXPublicKey(key.Public())
			check(err)
			a.workloads = append(a.workloads, workloadKey{id, csr, publicKey})
		}
		out = append(out, a)
	}
	return out, nil
}

func returnAgents() error {
	visit := map[string]func(*returningAgent, bool) ([][]byte, error){
		"spire-agent": (*returningAgent).asSPIREAgent, "trefoil-agent": (*returningAgent).asTrefoilAgent}[*mode]
	if visit == nil {
		return errors.New("-mode must be spire-agent or trefoil-agent")
	}
	agents, err := returningAgents()
	if err != nil {
		return err
	}
	*count = len(agents)
	phase := func(name string, op func(i int, a *returningAgent) error) error {
		r := newRow("return")
		r.add("mode", *mode)
		r.add("phase", name)
		defer r.print()
		return run(r, func(_, i int) (int, error) { return 1, op(i, agents[i]) })
	}
	if err := phase("return", func(_ int, a *returningAgent) error {
		chain, err := visit(a, true)
		if err != nil || len(chain) == 0 {
			return errors.Join(err, errNoSVID)
		}
		a.cert = tls.Certificate{Certificate: chain, PrivateKey: a.key}
		return nil
	}); err != nil {
		return err
	}
	return phase("reconnect", func(i int, a *returningAgent) error {
		if a.cert.PrivateKey != a.key {
			return errNoSVID
		}
		_, err := visit(a, false) // this invalidates the previous SVID
		return errors.Join(err, saveAgent(*first+i, a.key, a.cert.Certificate))
	})
}
