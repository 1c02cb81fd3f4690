// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	bundlev1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/bundle/v1"
	authorityv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/localauthority/v1"
	svidv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/svid/v1"
	"github.com/spiffe/spire-api-sdk/proto/spire/api/types"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

const spread = time.Second // `authority_spread` of the nodes: agents look for the bundle at least that often

// bundles: each node's authorities are prepared, activated, tainted and revoked, while others look at the bundle, at the nodes' own
// certificates and at what they sign. An agent that has looked for the bundle within `authority_spread` knows whatever authority it meets.
type bundles struct {
	cluster *cluster.Cluster
	shown   sync.Map // node to the authority of the certificate that it has shown last
}

func (b *bundles) Prepare(c *cluster.Cluster) error {
	b.cluster = c
	for _, n := range c.Nodes {
		for end := time.Now().Add(20 * time.Second); ; time.Sleep(100 * time.Millisecond) {
			if text, err := n.Command("localauthority", "x509", "show", "-output", "json"); err == nil && strings.Contains(text, `"active":{`) {
				break
			}
			if time.Now().After(end) {
				return fmt.Errorf("%s does not sign with an authority of its own within 20 s", n.Name)
			}
		}
	}
	return nil
}

func (b *bundles) Work(w *Worker) error {
	if w.Number < len(w.clients) {
		return b.rotate(w, w.clients[w.Number])
	}
	if w.Dice.IntN(2) == 0 {
		return sign(w, w.anywhere())
	}
	return b.look(w, w.anywhere().node)
}

// rotate does the next step of a node's rotation, as its operator would.
func (b *bundles) rotate(w *Worker, at *client) error {
	ctx, cancel := context.WithTimeout(context.Background(), 12*deadline) // activation waits for other members
	defer cancel()
	service := authorityv1.NewLocalAuthorityClient(at.conn)
	state, err := service.GetX509AuthorityState(ctx, &authorityv1.GetX509AuthorityStateRequest{})
	if err != nil {
		time.Sleep(refusal)
		return nil
	}
	op := history.Op{Node: at.node.Name, Begin: w.history.Now()}
	var trailer metadata.MD
	switch {
	case state.Prepared != nil:
		if status, err := at.node.Status(); err != nil || status.Waits(state.Prepared.AuthorityId) {
			time.Sleep(spread / 5)
			return nil
		}
		op.Kind, op.Key = "activate", state.Prepared.AuthorityId
		_, err = service.ActivateX509Authority(ctx, &authorityv1.ActivateX509AuthorityRequest{AuthorityId: op.Key}, grpc.Trailer(&trailer))
	case state.Old == nil || w.mine == state.Old.AuthorityId:
		op.Kind = "prepare"
		_, err = service.PrepareX509Authority(ctx, &authorityv1.PrepareX509AuthorityRequest{}, grpc.Trailer(&trailer))
	default:
		op.Kind, op.Key = "taint", state.Old.AuthorityId
		if _, err = service.TaintX509Authority(ctx, &authorityv1.TaintX509AuthorityRequest{AuthorityId: op.Key}, grpc.Trailer(&trailer)); err == nil {
			w.heard(op, judge(nil, nil, trailer))
			time.Sleep(2 * spread) // until agents have renewed what it has signed
			if err := b.awaitLeft(w, op.Key); err != nil {
				return err
			}
			op.Kind, op.Begin = "revoke", w.history.Now()
			_, err = service.RevokeX509Authority(ctx, &authorityv1.RevokeX509AuthorityRequest{AuthorityId: op.Key}, grpc.Trailer(&trailer))
		}
		w.mine = op.Key // if it is still there after that, preparing the next one takes its place
	}
	w.heard(op, judge(err, nil, trailer))
	time.Sleep(spread / 2)
	return nil
}

// awaitLeft waits until no node shows a certificate of a tainted authority. One that has joined has its first one from another node, and may be cut
// off just now; operators give that a minute.
func (b *bundles) awaitLeft(w *Worker, authority string) error {
	end := time.Now().Add(time.Minute)
	for _, n := range b.cluster.Nodes {
		for b.shown.Delete(n); ; time.Sleep(longestRest) {
			if err := b.look(w, n); err != nil {
				return err
			}
			if shown, is := b.shown.Load(n); is && shown != authority {
				break
			}
			if time.Now().After(end) {
				return fmt.Errorf("%s shows no other certificate a minute after the taint of %s", n.Name, authority)
			}
		}
	}
	return nil
}

// sign has a node sign something for an admin.
func sign(w *Worker, at *client) error {
	op := history.Op{Node: at.node.Name, Kind: "x509", Begin: w.history.Now()}
	ctx, cancel := within("")
	defer cancel()
	var trailer metadata.MD
	reply, err := at.svid.MintX509SVID(ctx, &svidv1.MintX509SVIDRequest{Csr: csrOf("/minted")}, grpc.Trailer(&trailer))
	a := judge(err, nil, trailer)
	if a.code == codes.OK {
		svid, err := readSVID(reply.Svid, agentKey)
		if err != nil {
			return err
		}
		op.Key, op.Value = serial(svid), hex.EncodeToString(svid.Certificates[0].AuthorityKeyId)
	}
	return w.did(op, a)
}

// look connects as an agent does, notes by which authority the node proves who it is, and reads its bundle.
func (b *bundles) look(w *Worker, node *cluster.Node) error {
	began := w.history.Now()
	var shown atomic.Pointer[history.Op]
	config := &tls.Config{NextProtos: []string{"h2"}, InsecureSkipVerify: true, // judged at the end
		VerifyPeerCertificate: func(chain [][]byte, _ [][]*x509.Certificate) error {
			cert, err := x509.ParseCertificate(chain[0])
			if err == nil {
				shown.Store(&history.Op{Worker: w.Number, Node: node.Name, Kind: "hello", Value: hex.EncodeToString(cert.AuthorityKeyId),
					Outcome: history.OK, Begin: began, End: w.history.Now()})
			}
			return err
		}}
	conn, err := grpc.NewClient("passthrough:"+node.Host, grpc.WithTransportCredentials(credentials.NewTLS(config)), patient,
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return b.cluster.Dial(ctx, node) }))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := within("")
	defer cancel()
	var trailer metadata.MD
	bundle, err := bundlev1.NewBundleClient(conn).GetBundle(ctx, &bundlev1.GetBundleRequest{}, grpc.Trailer(&trailer))
	op := history.Op{Node: node.Name, Kind: "bundle", Begin: began}
	if hello := shown.Load(); hello != nil {
		w.history.Add(*hello)
		b.shown.Store(node, hello.Value)
		op.Begin = hello.End
	}
	if err == nil {
		op.Key, op.Value, err = contents(bundle)
	}
	return w.did(op, judge(err, nil, trailer))
}

// contents of a bundle: its sequence number, and the ids of its authorities.
func contents(bundle *types.Bundle) (string, string, error) {
	var ids []string
	for _, one := range bundle.X509Authorities {
		cert, err := x509.ParseCertificate(one.Asn1)
		if err != nil {
			return "", "", err
		}
		ids = append(ids, hex.EncodeToString(cert.SubjectKeyId))
	}
	for _, one := range bundle.JwtAuthorities {
		ids = append(ids, one.KeyId)
	}
	slices.Sort(ids)
	return fmt.Sprint(bundle.SequenceNumber), strings.Join(ids, " "), nil
}

func (b *bundles) Check(_ *cluster.Cluster, ops []history.Op) ([]string, error) {
	return append(judgeSequence(ops), judgeUse(ops)...), nil
}

func (b *bundles) needs() string { return "activate" }

// judgeSequence: a node's bundle never gets older, and a sequence number stands for the same contents everywhere.
func judgeSequence(ops []history.Op) []string {
	var wrong []string
	is, latest := map[string]string{}, map[string][]history.Op{}
	for _, op := range ops { // in the order of their ends
		if op.Kind != "bundle" || op.Outcome != history.OK {
			continue
		}
		if contents, seen := is[op.Key]; seen && contents != op.Value {
			wrong = append(wrong, fmt.Sprintf("sequence number %s stands for %q, and at %s for %q", op.Key, contents, op.Node, op.Value))
		}
		is[op.Key] = op.Value
		for _, before := range latest[op.Node] {
			if before.End < op.Begin && number(before.Key) > number(op.Key) {
				wrong = append(wrong, fmt.Sprintf("%s had sequence number %s, and then %s", op.Node, before.Key, op.Key))
			}
		}
		if all := latest[op.Node]; len(all) == 0 || number(op.Key) >= number(all[len(all)-1].Key) {
			latest[op.Node] = append(all[max(0, len(all)-20):], op) // what is under way at a time
		}
	}
	return wrong
}

// judgeUse: who has read the bundle a short time ago knows each authority that is used, and none signs after its taint.
func judgeUse(ops []history.Op) []string {
	var wrong []string
	var read []history.Op
	tainted := map[string]time.Duration{}
	for _, op := range ops {
		if op.Outcome == history.OK && op.Kind == "bundle" {
			read = append(read, op)
		}
		if op.Outcome == history.OK && op.Kind == "taint" {
			tainted[op.Key] = op.End
		}
	}
	slices.SortFunc(read, func(a, b history.Op) int { return cmp.Compare(a.Begin, b.Begin) })
	for _, use := range ops {
		if use.Outcome != history.OK || use.Kind != "x509" && use.Kind != "hello" {
			continue
		}
		if end, is := tainted[use.Value]; is && use.Kind == "x509" && use.Begin > end {
			wrong = append(wrong, fmt.Sprintf("authority %s signed at %s %v after it was tainted", use.Value, use.Node, use.Begin-end))
		}
		first := sort.Search(len(read), func(i int) bool { return read[i].Begin > use.End-spread })
		for _, known := range read[first:] {
			if known.Begin > use.Begin {
				break
			}
			if known.End < use.Begin && !strings.Contains(known.Value, use.Value) {
				wrong = append(wrong, fmt.Sprintf("authority %s was used by %s (%s), and the bundle of %s had lacked it %v before",
					use.Value, use.Node, use.Kind, known.Node, use.End-known.Begin))
				break
			}
		}
	}
	return wrong
}
