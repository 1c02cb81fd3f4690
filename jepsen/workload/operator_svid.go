// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
	"github.com/spiffe/spire-api-sdk/proto/spire/api/types"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// consumer is a workload in SPIFFE's sense: the harness itself gets an X509-SVID from a real agent.
type consumer struct {
	agent   *cluster.Agent
	api     *workloadapi.Client
	path    string // of the agent's SPIFFE ID
	entryID string
	changes int
}

func newConsumer(c *cluster.Cluster, servers []*cluster.Node) (*consumer, error) {
	at, err := dial(c.Nodes[0])
	if err != nil {
		return nil, err
	}
	defer at.conn.Close()
	entry := &types.Entry{SpiffeId: idOf("/consumer"), ParentId: idOf("/agent"),
		Selectors: []*types.Selector{{Type: "unix", Value: fmt.Sprint("uid:", os.Getuid())}}}
	u, token := &consumer{}, ""
	if !eventually(mustHappen, func() bool {
		u.entryID, _ = at.create(entry, "create-the-consumer")
		token, _ = at.token("/agent")
		return u.entryID != "" && token != ""
	}) {
		return nil, errors.New("cannot create the agent's entry and join token")
	}
	u.path = joinPath + token
	if u.agent, err = c.StartAgent(token, servers); err != nil {
		return nil, err
	}
	u.api, err = workloadapi.New(context.Background(), workloadapi.WithAddr("unix://"+u.agent.Socket),
		workloadapi.WithDialOptions(patient))
	if err == nil {
		c.AtEnd(func() { u.api.Close() })
	}
	return u, err
}

// fetch returns the SVID, if it verifies with the bundle that the agent has sent along.
func (u *consumer) fetch() (*x509svid.SVID, error) {
	ctx, cancel := withinTime(mayHappen, "")
	defer cancel()
	got, err := u.api.FetchX509Context(ctx)
	if err != nil {
		return nil, err
	}
	_, _, err = x509svid.Verify(got.DefaultSVID().Certificates, got.Bundles)
	return got.DefaultSVID(), err
}

// sample records whether the workload has a valid SVID. A timeout proves nothing on a busy machine.
func (u *consumer) sample(w *Worker) {
	op := history.Op{Node: "agent", Kind: "svid", Key: "svid-" + w.unique(), Outcome: history.OK,
		Begin: w.history.Now()}
	if _, err := u.fetch(); status.Code(err) == codes.DeadlineExceeded {
		op.Outcome, op.Error = history.Unknown, err.Error()
	} else if err != nil {
		op.Outcome, op.Error = history.Failed, err.Error()
	}
	op.End = w.history.Now()
	w.history.Add(op)
}

// awaitNewSVID changes the entry, so that the agent needs a new SVID, and verifies that SVID with a server's bundle.
// It returns why that has not happened, or "".
func (u *consumer) awaitNewSVID(servers []*client) (why string) {
	u.changes++
	entry := &types.Entry{Id: u.entryID, DnsNames: []string{fmt.Sprintf("change-%d.example.org", u.changes)}}
	var at *client
	if !eventually(mustHappen, func() bool {
		return slices.ContainsFunc(servers, func(server *client) bool {
			at = server
			return at.update(entry, &types.EntryMask{DnsNames: true}, "").outcome == history.OK
		})
	}) {
		return "the workload's entry cannot be changed"
	}
	var err error
	if eventually(mustHappen, func() bool {
		err = u.hasSVID(entry.DnsNames, at.node)
		return err == nil
	}) {
		return ""
	}
	return "the workload gets no new, valid X509-SVID: " + err.Error()
}

func (u *consumer) hasSVID(dnsNames []string, server *cluster.Node) error {
	svid, err := u.fetch()
	if err != nil {
		return err
	}
	if !slices.Equal(svid.Certificates[0].DNSNames, dnsNames) {
		return errors.New("the agent still serves the previous one")
	}
	bundle, err := readBundle(server)
	if err == nil {
		_, _, err = x509svid.Verify(svid.Certificates, bundle)
	}
	return err
}

// mayDependOn is false if that authority has signed neither the agent's SVID nor the workload's.
func (u *consumer) mayDependOn(authorityID string) bool {
	own, unreadable := u.agent.SVID()
	svid, err := u.fetch()
	return err != nil || unreadable != nil || hex.EncodeToString(own.AuthorityKeyId) == authorityID ||
		hex.EncodeToString(svid.Certificates[0].AuthorityKeyId) == authorityID
}
