// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	entryv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/entry/v1"
	"github.com/spiffe/spire-api-sdk/proto/spire/api/types"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/liveness"
)

// system is what a probe needs of Trefoil or of etcd.
type system interface {
	dial(n *cluster.Node) (*client, error)
	write(ctx context.Context, at *client, key string, padding int) answer
	status(ctx context.Context, at *client) (liveness.Status, error)
	keys(at *client) (map[string]int, error)
}

type trefoil struct{}

func (trefoil) dial(n *cluster.Node) (*client, error)   { return dial(n) }
func (trefoil) keys(at *client) (map[string]int, error) { return at.list() }

func (trefoil) write(ctx context.Context, at *client, key string, padding int) answer {
	const selectorBytes = 200
	entry := newEntry(key)
	for i := range padding / selectorBytes {
		value := fmt.Sprintf("%0*d", selectorBytes, i)
		entry.Selectors = append(entry.Selectors, &types.Selector{Type: "pad", Value: value})
	}
	var trailer metadata.MD
	request := &entryv1.BatchCreateEntryRequest{Entries: []*types.Entry{entry}}
	r, err := at.entry.BatchCreateEntry(ctx, request, grpc.Trailer(&trailer))
	if err != nil || len(r.Results) != 1 {
		return judge(err, nil, trailer)
	}
	return judge(nil, r.Results[0].Status, trailer)
}

func (trefoil) status(ctx context.Context, at *client) (liveness.Status, error) {
	return ReadStatus(ctx, at.conn)
}

// ReadStatus asks a Trefoil node for the cluster's status.
func ReadStatus(ctx context.Context, conn *grpc.ClientConn) (liveness.Status, error) {
	reply, err := invoke(ctx, conn, "/trefoil.cluster.v1.Cluster/Status", nil)
	return decodeStatus(reply), err
}

// decodeStatus reads a ClusterStatus of src/proto/cluster.proto.
func decodeStatus(m message) liveness.Status {
	const (
		leader, term, survives, health, problems = 5, 6, 9, 19, 20
		code, problemMembers, text, degrades     = 1, 2, 3, 5
	)
	s := liveness.Status{Leader: m.text(leader), Term: m.number(term), Survives: int(m.number(survives)),
		Health: m.text(health)}
	for _, p := range m.all(problems) {
		problem := liveness.Problem{Code: p.text(code), Text: p.text(text)}
		for _, name := range p.all(problemMembers) {
			problem.Members = append(problem.Members, string(name))
		}
		if p.number(degrades) != 0 {
			s.Problems = append(s.Problems, problem)
		}
	}
	for _, p := range s.Problems {
		s.Named = append(s.Named, p.Members...)
	}
	slices.Sort(s.Named)
	s.Named = slices.Compact(s.Named)
	return s
}

// etcd speaks the gRPC API of etcd 3 (etcdserverpb).
type etcd struct {
	cluster *cluster.Cluster
	names   sync.Map // of the members that have answered, by id
}

func (e *etcd) dial(n *cluster.Node) (*client, error) {
	connect := func(ctx context.Context, _ string) (net.Conn, error) { return e.cluster.Dial(ctx, n) }
	conn, err := grpc.NewClient("passthrough:"+n.Host, grpc.WithTransportCredentials(insecure.NewCredentials()),
		patient, grpc.WithContextDialer(connect))
	return &client{node: n, conn: conn}, err
}

func (*etcd) write(ctx context.Context, at *client, key string, padding int) answer {
	const keyField, valueField, entryBytes = 1, 2, 150
	value := strings.Repeat("0", entryBytes+padding)
	request := message{}.with(keyField, []byte(key)).with(valueField, []byte(value))
	_, err := invoke(ctx, at.conn, "/etcdserverpb.KV/Put", request)
	return judge(err, nil, nil)
}

func (e *etcd) status(ctx context.Context, at *client) (liveness.Status, error) {
	const header, memberID, leader, term = 1, 2, 4, 6
	reply, err := invoke(ctx, at.conn, "/etcdserverpb.Maintenance/Status", nil)
	if err != nil {
		return liveness.Status{}, err
	}
	e.names.Store(reply.part(header).number(memberID), at.node.Name)
	s := liveness.Status{Term: reply.number(term)}
	if name, known := e.names.Load(reply.number(leader)); known {
		s.Leader = name.(string)
	}
	return s, nil
}

func (*etcd) keys(at *client) (map[string]int, error) {
	const key, rangeEnd, pairs = 1, 2, 2
	ctx, cancel := withinTime(10*deadline, "")
	defer cancel()
	everything := message{}.with(key, []byte{0}).with(rangeEnd, []byte{0})
	reply, err := invoke(ctx, at.conn, "/etcdserverpb.KV/Range", everything)
	found := map[string]int{}
	for _, pair := range reply.all(pairs) {
		found[pair.text(key)]++
	}
	return found, err
}
