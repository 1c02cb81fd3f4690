// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	entryv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/entry/v1"
	"github.com/spiffe/spire-api-sdk/proto/spire/api/types"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"trefoil.example/jepsen/cluster"
	"trefoil.example/jepsen/history"
)

// version is an entry at one moment. The zero value means that the entry does not exist.
type version struct {
	hint              string
	revision, created int64
}

func versionOf(entry *types.Entry) version {
	return version{entry.GetHint(), entry.GetRevisionNumber(), entry.GetCreatedAt()}
}

func (v version) exists() bool { return v != version{} }

func (v version) String() string {
	if !v.exists() {
		return "absent"
	}
	return fmt.Sprintf("%s@%d/%d", v.hint, v.revision, v.created)
}

// setState has the entries of a set by their names.
type setState map[string]version

func (s setState) hints() hints {
	found := hints{}
	for name, v := range s {
		found[name] = v.hint
	}
	return found
}

func (s setState) String() string {
	texts := hints{}
	for name, v := range s {
		texts[name] = v.String()
	}
	return texts.String()
}

// setState reads a set with one call, which sees one state.
func (c *client) setState(set string) (setState, answer) {
	ctx, cancel := within("")
	defer cancel()
	var trailer metadata.MD
	request := &entryv1.ListEntriesRequest{
		Filter: &entryv1.ListEntriesRequest_Filter{ByParentId: idOf(setPath(set))},
	}
	reply, err := c.entry.ListEntries(ctx, request, grpc.Trailer(&trailer))
	state := setState{}
	for _, entry := range reply.GetEntries() {
		state[strings.TrimPrefix(entry.Id, "set."+set+".")] = versionOf(entry)
	}
	return state, judge(err, nil, trailer)
}

func (c *client) setStates() (map[string]string, error) {
	found := map[string]string{}
	for _, set := range setNames {
		state, a := c.setState(set)
		for end := time.Now().Add(settling); a.isHindered() && time.Now().Before(end); time.Sleep(longestRest) {
			state, a = c.setState(set)
		}
		if a.outcome != history.OK {
			return nil, fmt.Errorf("read the set %s at %s: %s", set, c.node.Name, a.text)
		}
		found[set] = state.String()
	}
	return found, nil
}

// record is a record of the cluster's history, with the author and the note of its change.
type record struct {
	number, change uint64
	timeMs         int64
	by, note       string
	object         string // an entry's ID, or a member's name
	before, after  version
}

func byNumber(a, b record) int { return cmp.Compare(a.number, b.number) }

// historyPage calls Cluster.HistoryRecords. src/proto/history.proto defines the field numbers.
func (c *client) historyPage(after uint64) (message, error) {
	ctx, cancel := withinTime(settling, "")
	defer cancel()
	request := protowire.AppendVarint(protowire.AppendTag(nil, 2, protowire.VarintType), after)
	page, err := invoke(ctx, c.conn, "/trefoil.cluster.v1.Cluster/HistoryRecords", request)
	if err != nil {
		return nil, fmt.Errorf("read the history at %s: %w", c.node.Name, err)
	}
	return page, nil
}

// records reads the whole history.
func (c *client) records() (map[string]record, error) {
	found := map[string]record{}
	for after := uint64(0); ; {
		page, err := c.historyPage(after)
		if err != nil {
			return nil, err
		}
		changes := map[uint64]message{}
		for _, change := range page.all(2) {
			changes[change.number(1)] = change
		}
		for _, m := range page.all(1) {
			var old, new types.Entry
			err := errors.Join(proto.Unmarshal(m.part(7).part(1), &old),
				proto.Unmarshal(m.part(8).part(1), &new))
			if err != nil {
				return nil, fmt.Errorf("record %d at %s: %w", m.number(1), c.node.Name, err)
			}
			change := changes[m.number(2)]
			found[fmt.Sprint("record ", m.number(1))] = record{
				number: m.number(1), change: m.number(2), timeMs: int64(m.number(3)), object: m.text(6),
				by: change.text(3), note: change.text(4), before: versionOf(&old),
				after: versionOf(&new),
			}
		}
		if after = page.number(3); after == 0 {
			return found, nil
		}
	}
}

// awaitRecording waits until the leader has started the history with the configured limit.
func awaitRecording(n *cluster.Node) error {
	at, err := dial(n)
	if err != nil {
		return err
	}
	defer at.conn.Close()
	for end := time.Now().Add(patience); ; time.Sleep(longestRest) {
		page, err := at.historyPage(0)
		status := page.part(4)
		if status.number(1) != 0 && status.number(4) == historySize {
			return nil
		}
		if time.Now().After(end) {
			return errors.Join(fmt.Errorf("the history has not started: %s", status.text(2)), err)
		}
	}
}
