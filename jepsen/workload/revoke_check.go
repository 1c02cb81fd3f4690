// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"

	"github.com/spiffe/go-spiffe/v2/spiffetls/tlsconfig"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

func (r *revocations) Check(c *cluster.Cluster, ops []history.Op) ([]string, error) {
	wrong := judgeRevocations(ops)
	first, err := dial(c.Nodes[0])
	if err != nil {
		return wrong, err
	}
	defer first.conn.Close()
	for _, n := range append(slices.Clone(c.Nodes), r.nested.node) {
		if !eventually(mustHappen, func() bool {
			err = r.hasCaughtUp(n, first, ops)
			return err == nil
		}) {
			wrong = append(wrong, fmt.Sprintf("%s after the faults: %v", n.Name, err))
		}
	}
	return wrong, nil
}

// hasCaughtUp checks that the node has the first node's bundle, and that it signs and serves below a good root.
func (r *revocations) hasCaughtUp(n *cluster.Node, first *client, ops []history.Op) error {
	at, err := dial(n)
	if err != nil {
		return err
	}
	defer at.conn.Close()
	wanted, tainted, _ := first.trusted()
	if ids, _, err := at.trusted(); err != nil || !slices.Equal(ids, wanted) {
		return fmt.Errorf("it trusts %v instead of %v (%v)", ids, wanted, err)
	}
	for _, op := range ops {
		if op.Kind == "revoke" && op.Outcome == history.OK && slices.Contains(wanted, op.Key) {
			return fmt.Errorf("it trusts the revoked authority %s", op.Key)
		}
	}
	bundle, err := readBundle(first.node)
	if err != nil {
		return err
	}
	svid, err := at.minted()
	if err != nil {
		return err
	}
	_, _, err = x509svid.Verify(svid.Certificates, bundle)
	if err != nil || slices.Contains(tainted, rootOf(svid)) {
		return fmt.Errorf("it signs below the distrusted root %s (%v)", rootOf(svid), err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), mayHappen)
	defer cancel()
	conn, err := r.cluster.Dial(ctx, n)
	if err != nil {
		return err
	}
	defer conn.Close()
	config := tlsconfig.TLSClientConfig(bundle, tlsconfig.AuthorizeID(serverID))
	config.NextProtos = []string{"h2"}
	return tls.Client(conn, config).HandshakeContext(ctx)
}

// judgeRevocations takes operations in the order of their completion. A node may learn of a revocation late, so its
// bundle is wrong only if the authority comes back.
func judgeRevocations(ops []history.Op) (wrong []string) {
	for _, revoked := range ops {
		if revoked.Kind != "revoke" || revoked.Outcome != history.OK {
			continue
		}
		left, shown := map[string]history.Op{}, firstShown(ops, revoked.Key)
		for _, op := range ops {
			if op.Outcome != history.OK || op.Begin < revoked.End || op.Value == "" {
				continue
			}
			gone, hasLeft := left[op.Node+op.Kind]
			first, wasShown := shown[op.Node+op.Kind]
			switch has := strings.Contains(op.Value, revoked.Key); {
			case has && op.Kind == "x509" && op.Node != cluster.Nested:
				wrong = append(wrong, op.Node+" signs below the revoked root "+revoked.Key)
			case has && hasLeft && op.Begin > gone.End:
				wrong = append(wrong, "the revoked authority "+revoked.Key+" returns at "+op.Node)
			case !has && !hasLeft && wasShown && first.End < op.Begin:
				left[op.Node+op.Kind] = op
			}
		}
	}
	wrong = append(wrong, judgePropagation(ops)...)
	slices.Sort(wrong)
	return slices.Compact(wrong)
}

// firstShown returns the earliest response that has the authority, for each node and kind of operation.
func firstShown(ops []history.Op, id string) map[string]history.Op {
	shown := map[string]history.Op{}
	for _, op := range ops {
		if !strings.Contains(op.Value, id) {
			continue
		}
		if first, found := shown[op.Node+op.Kind]; !found || op.End < first.End {
			shown[op.Node+op.Kind] = op
		}
	}
	return shown
}

// judgePropagation: from a root's first SVID until its taint, every member's bundle has that root.
func judgePropagation(ops []history.Op) (wrong []string) {
	firstUse, taints := map[string]history.Op{}, map[string]history.Op{}
	for _, op := range slices.Backward(ops) {
		if op.Kind == "x509" && op.Outcome == history.OK {
			firstUse[op.Value] = op
		} else if op.Kind == "taint" {
			taints[op.Key] = op
		}
	}
	for root, use := range firstUse {
		taint, isTainted := taints[root]
		for _, op := range ops {
			if op.Kind == "bundle" && op.Outcome == history.OK && op.Node != cluster.Nested &&
				op.Begin > use.End && (!isTainted || op.End < taint.Begin) &&
				!strings.Contains(op.Value, root) {
				wrong = append(wrong, use.Node+" signs below "+root+", which "+op.Node+" lacks")
			}
		}
	}
	return wrong
}
