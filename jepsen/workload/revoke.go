// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	bundlev1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/bundle/v1"
	authorityv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/localauthority/v1"
	svidv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/svid/v1"
	"github.com/spiffe/spire-api-sdk/proto/spire/api/types"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// revocations: one worker replaces and revokes the upstream root and JWT keys, again and again. The other workers
// read the bundles and get SVIDs, also at a nested server that misses some of these rounds.
type revocations struct {
	cluster  *cluster.Cluster
	consumer *consumer // it has the nested server's identity
	nested   *client
	root     cluster.Root
	rounds   int
}

func (*revocations) needs() string { return "outdated-files" }

func (r *revocations) Prepare(c *cluster.Cluster) (err error) {
	r.cluster, r.root = c, c.FirstRoot
	if r.consumer, err = newConsumer(c, c.Nodes); err != nil {
		return err
	}
	at, err := dial(c.Nodes[0])
	if err != nil {
		return err
	}
	defer at.conn.Close()
	entry := &types.Entry{Id: r.consumer.entryID, Downstream: true}
	if a := at.update(entry, &types.EntryMask{Downstream: true}, ""); a.outcome != history.OK {
		return errors.New(a.text)
	}
	nested, err := c.StartNested(r.consumer.agent)
	if err != nil {
		return err
	}
	if r.nested, err = dial(nested); err == nil {
		c.AtEnd(func() { r.nested.conn.Close() })
	}
	return err
}

func (r *revocations) Work(w *Worker) error {
	if w.Number == 0 {
		return r.round(w)
	}
	time.Sleep(longestRest / 2)
	at := pick(w.Dice, append(slices.Clone(w.clients), r.nested))
	op := history.Op{Node: at.node.Name, Kind: "bundle", Begin: w.history.Now()}
	ids, _, err := at.trusted()
	op.Value = strings.Join(ids, " ")
	w.heard(op, judge(err, nil, nil))

	op = history.Op{Node: at.node.Name, Kind: "x509", Begin: w.history.Now()}
	svid, err := at.minted()
	if err == nil {
		op.Value = rootOf(svid)
	}
	w.heard(op, judge(err, nil, nil))
	return nil
}

// trusted returns the sorted IDs of the bundle's roots and JWT keys, and those of its tainted roots.
func (c *client) trusted() (ids, tainted []string, err error) {
	ctx, cancel := within("")
	defer cancel()
	bundle, err := bundlev1.NewBundleClient(c.conn).GetBundle(ctx, &bundlev1.GetBundleRequest{})
	for _, root := range bundle.GetX509Authorities() {
		cert, err := x509.ParseCertificate(root.Asn1)
		if err != nil {
			return nil, nil, err
		}
		if ids = append(ids, hex.EncodeToString(cert.SubjectKeyId)); root.Tainted {
			tainted = append(tainted, ids[len(ids)-1])
		}
	}
	for _, key := range bundle.GetJwtAuthorities() {
		ids = append(ids, key.KeyId)
	}
	slices.Sort(ids)
	return ids, tainted, err
}

func (c *client) minted() (*x509svid.SVID, error) {
	ctx, cancel := within("")
	defer cancel()
	reply, err := c.svid.MintX509SVID(ctx, &svidv1.MintX509SVIDRequest{Csr: csrOf("/minted")})
	if err != nil {
		return nil, err
	}
	return readSVID(reply.Svid, agentKey)
}

func rootOf(svid *x509svid.SVID) string {
	return hex.EncodeToString(svid.Certificates[len(svid.Certificates)-1].AuthorityKeyId)
}

// insist repeats a step until it is done. After the end of the test, it does nothing and returns false.
func (w *Worker) insist(step func(context.Context) bool) bool {
	for ; !w.isOver(); time.Sleep(longestRest) {
		ctx, cancel := within("")
		done := step(ctx)
		cancel()
		if done {
			return true
		}
	}
	return false
}

// move gives a node a CA that the root signed, and returns the ID of that CA if it is active.
func move(w *Worker, at *client, root string, activate bool) (active string) {
	service := authorityv1.NewLocalAuthorityClient(at.conn)
	w.insist(func(ctx context.Context) bool {
		state, err := service.GetX509AuthorityState(ctx, &authorityv1.GetX509AuthorityStateRequest{})
		switch {
		case err != nil:
		case state.Active.GetUpstreamAuthoritySubjectKeyId() == root:
			active = state.Active.AuthorityId
			return true
		case state.Prepared.GetUpstreamAuthoritySubjectKeyId() != root:
			service.PrepareX509Authority(ctx, &authorityv1.PrepareX509AuthorityRequest{})
		case activate:
			at.node.Command("localauthority", "x509", "activate",
				"-authorityID", state.Prepared.AuthorityId)
		default:
			return true
		}
		return false
	})
	return active
}

func (r *revocations) round(w *Worker) error {
	if r.rounds++; r.rounds%2 == 1 {
		r.nested.node.Kill()
	}
	revokeJWTKey(w, w.anywhere())
	return errors.Join(r.replaceRoot(w), r.nested.node.Start())
}

func revokeJWTKey(w *Worker, at *client) {
	ctx, cancel := within("")
	defer cancel()
	service := authorityv1.NewLocalAuthorityClient(at.conn)
	service.PrepareJWTAuthority(ctx, &authorityv1.PrepareJWTAuthorityRequest{})
	state, _ := service.GetJWTAuthorityState(ctx, &authorityv1.GetJWTAuthorityStateRequest{})
	op := history.Op{Node: at.node.Name, Kind: "revoke", Begin: w.history.Now()}
	op.Key = state.GetActive().GetAuthorityId()
	service.ActivateJWTAuthority(ctx, &authorityv1.ActivateJWTAuthorityRequest{
		AuthorityId: state.GetPrepared().GetAuthorityId()})
	service.TaintJWTAuthority(ctx, &authorityv1.TaintJWTAuthorityRequest{AuthorityId: op.Key})
	_, err := service.RevokeJWTAuthority(ctx, &authorityv1.RevokeJWTAuthorityRequest{AuthorityId: op.Key})
	w.heard(op, judge(err, nil, nil))
}

// retire taints or revokes a root, until a bundle shows that.
func retire(w *Worker, verb, root string) bool {
	op := history.Op{Kind: verb, Key: root, Outcome: history.Unknown, Begin: w.history.Now()}
	if w.insist(func(context.Context) bool {
		at := w.anywhere()
		op.Node = at.node.Name
		at.node.Command("upstreamauthority", verb, "-subjectKeyID", root)
		ids, tainted, err := at.trusted()
		return err == nil && (!slices.Contains(ids, root) || verb == "taint" && slices.Contains(tainted, root))
	}) {
		op.Outcome = history.OK
	}
	op.End = w.history.Now()
	w.history.Add(op)
	return op.Outcome == history.OK
}

func (r *revocations) replaceRoot(w *Worker) (err error) {
	old, forgotten := r.root, w.anywhere() // only the taint makes this node activate its CA
	if r.root, err = cluster.NewRoot(); err != nil {
		return err
	}
	if err := r.cluster.InstallRoot(r.root); err != nil {
		return err
	}
	for _, activate := range []bool{false, true} {
		for _, at := range w.clients {
			move(w, at, r.root.ID, activate && at != forgotten)
		}
	}
	retire(w, "taint", old.ID)
	w.insist(func(context.Context) bool { // the agent must not be locked out
		own, err := r.consumer.agent.SVID()
		return err == nil && slices.ContainsFunc(w.clients, func(at *client) bool {
			return move(w, at, r.root.ID, false) == hex.EncodeToString(own.AuthorityKeyId)
		})
	})
	if !retire(w, "revoke", old.ID) {
		return nil
	}
	op := history.Op{Node: forgotten.node.Name, Kind: "outdated-files", Key: old.ID, Begin: w.history.Now()}
	err = r.cluster.InstallRoot(old)
	if w.insist(func(context.Context) bool {
		_, refusal := forgotten.node.Command("localauthority", "x509", "prepare")
		return refusal == nil || strings.Contains(refusal.Error(), "which is revoked")
	}) {
		w.heard(op, judge(nil, nil, nil))
	}
	return errors.Join(err, r.cluster.InstallRoot(r.root))
}
