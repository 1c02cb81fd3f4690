// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"crypto/x509"
	"slices"
	"strings"
	"time"

	bundlev1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/bundle/v1"
	trustdomainv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/trustdomain/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// lateAnswers holds an answer of the slow partner, removes the answer's CAs from the cluster, and then releases the
// answer. One worker runs the rounds.
type lateAnswers struct {
	cluster  *cluster.Cluster
	endpoint *slowEndpoint
	isAdded  bool // the cluster probably has a working relationship
	rounds   int
	removed  []string // the CAs for which the history has a removal
}

// removal is a way in which CAs leave the cluster. It returns whether the cluster has confirmed that.
type removal struct {
	name   string
	change func(*slowEndpoint) error
	apply  func(*lateAnswers, *Worker) bool
}

var removals = []removal{
	{"revoke", (*slowEndpoint).revoke, (*lateAnswers).follow},
	{"replace", (*slowEndpoint).reinstall, (*lateAnswers).add},
	{"set", (*slowEndpoint).reinstall, (*lateAnswers).set},
	{"delete", (*slowEndpoint).reinstall, (*lateAnswers).delete},
}

// readSlowBundle records the names of the slow partner's CAs at any node. It returns false without a linearizable read.
func readSlowBundle(w *Worker) (names string, ok bool) {
	ctx, cancel := within("")
	defer cancel()
	at, trailer := w.anywhere(), metadata.MD{}
	op := history.Op{Node: at.node.Name, Kind: "read", Key: slowDomain, Begin: w.history.Now()}
	list, err := bundlev1.NewBundleClient(at.conn).ListFederatedBundles(ctx,
		&bundlev1.ListFederatedBundlesRequest{}, grpc.Trailer(&trailer))
	for _, bundle := range list.GetBundles() {
		for _, ca := range bundle.X509Authorities {
			if cert, err := x509.ParseCertificate(ca.Asn1); err == nil && bundle.TrustDomain == slowDomain {
				op.Value = strings.TrimSpace(op.Value + " " + cert.Subject.CommonName)
			}
		}
	}
	a := judge(err, nil, trailer)
	if a.stale {
		a.outcome = history.Failed
	}
	w.heard(op, a)
	return op.Value, a.outcome == history.OK
}

func (l *lateAnswers) isCurrent(w *Worker) bool {
	_, current := l.endpoint.bundle()
	stored, ok := readSlowBundle(w)
	return ok && stored == current
}

func refreshSlowBundle(ctx context.Context, at *client) {
	trustdomainv1.NewTrustDomainClient(at.conn).RefreshBundle(ctx,
		&trustdomainv1.RefreshBundleRequest{TrustDomain: slowDomain})
}

// follow makes the cluster fetch the partner's bundle. The node whose answer is held may be unable to.
func (l *lateAnswers) follow(w *Worker) bool {
	return eventually(mayHappen, func() bool {
		ctx, cancel := within("")
		defer cancel()
		refreshSlowBundle(ctx, w.anywhere())
		return l.isCurrent(w)
	})
}

// store runs a command that stores the partner's current bundle. It interrupts the command once the bundle is stored,
// because `federation add` may then wait for the held answer.
func (l *lateAnswers) store(w *Worker, input string, args ...string) bool {
	n := w.anywhere().node
	op := history.Op{Worker: w.Number, Node: n.Name, Kind: "store", Key: slowDomain, Outcome: history.Unknown,
		Begin: w.history.Now()}
	_, op.Value = l.endpoint.bundle()
	exit, err := l.cluster.Run(cluster.CLI{Input: input, Args: append(args, "-socketPath", n.Socket),
		InterruptIf: func() bool { return w.isOver() || l.isCurrent(w) }})
	if op.End, op.Error = w.history.Now(), exit.Stderr; err == nil && exit.Code == 0 {
		op.Outcome, op.Error = history.OK, ""
	}
	w.history.Add(op)
	return l.isCurrent(w)
}

func (l *lateAnswers) add(w *Worker) bool {
	return l.store(w, l.endpoint.export(), "federation", "add", slowDomain, "-", "-replace", "-yes")
}

func (l *lateAnswers) set(w *Worker) bool {
	document, _ := l.endpoint.bundle()
	return l.store(w, string(document), "bundle", "set", "-format", "spiffe", "-id", "spiffe://"+slowDomain)
}

func (l *lateAnswers) delete(w *Worker) bool {
	l.isAdded = false
	return deleteSlowPartner(w.anywhere().node, w.anywhere().node)
}

// deleteSlowPartner returns whether both commands succeeded.
func deleteSlowPartner(first, second *cluster.Node) bool {
	_, relationship := first.Command("federation", "delete", "-id", slowDomain)
	_, bundle := second.Command("bundle", "delete", "-id", "spiffe://"+slowDomain)
	return relationship == nil && bundle == nil
}

// holdAnswer makes a node fetch a changed bundle, and returns whether the answer is held. Always call release.
func (l *lateAnswers) holdAnswer(at *client) (isHeld bool, release func()) {
	h, refreshed := &hold{make(chan struct{}), make(chan struct{})}, make(chan struct{})
	l.endpoint.swapHold(h)
	go func() {
		defer close(refreshed)
		ctx, cancel := withinTime(mustHappen, "")
		defer cancel()
		refreshSlowBundle(ctx, at)
	}()
	select {
	case <-h.arrived:
		isHeld = true
	case <-refreshed:
	case <-time.After(mayHappen):
	}
	return isHeld, func() {
		l.endpoint.swapHold(nil)
		close(h.released)
		select { // the node has then acted on the answer
		case <-refreshed:
		case <-time.After(mayHappen):
		}
	}
}

// recordRemoval notes that the cluster has dropped all CAs that the partner no longer has.
func (l *lateAnswers) recordRemoval(w *Worker, op history.Op) {
	_, current := l.endpoint.bundle()
	op.Kind, op.Outcome, op.End = "remove", history.OK, w.history.Now()
	for _, op.Key = range l.endpoint.created {
		if !slices.Contains(strings.Fields(current), op.Key) && !slices.Contains(l.removed, op.Key) {
			l.removed = append(l.removed, op.Key)
			w.history.Add(op)
		}
	}
}

func (l *lateAnswers) round(w *Worker) error {
	if l.isAdded = l.isAdded || l.add(w); !l.isAdded {
		time.Sleep(longestRest)
		return nil
	}
	if err := l.endpoint.revoke(); err != nil { // a node does not store an unchanged bundle
		return err
	}
	at := w.anywhere()
	isHeld, release := l.holdAnswer(at)
	if !isHeld {
		release()
		l.isAdded = false
		return nil
	}
	how := removals[l.rounds%len(removals)]
	l.rounds++
	op := history.Op{Worker: w.Number, Node: at.node.Name, Value: how.name, Begin: w.history.Now()}
	if to := w.anywhere().node; w.Dice.IntN(2) == 0 {
		to.Command("cluster", "transfer", to.Name)
	}
	err := how.change(l.endpoint)
	if err == nil && how.apply(l, w) {
		l.recordRemoval(w, op)
		op.Kind, op.Key = "late-"+how.name, slowDomain
		w.heard(op, judge(nil, nil, nil))
	}
	release()
	readSlowBundle(w)
	return err
}
