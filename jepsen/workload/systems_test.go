// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

func (m message) withNumber(field protowire.Number, value uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), value)
}

func TestDecodeStatus(t *testing.T) {
	status := message{}.with(5, []byte("n2")).withNumber(6, 300).withNumber(9, 1).with(19, []byte("degraded"))
	advice := message{}.with(2, []byte("n1"))
	link := message{}.with(1, []byte("link")).with(2, []byte("n3")).with(2, []byte("n2")).withNumber(5, 1)
	s := decodeStatus(status.with(20, advice).with(20, link))
	if s.Leader != "n2" || s.Term != 300 || s.Survives != 1 {
		t.Errorf("got %+v", s)
	}
	if s.Health != "degraded" || !slices.Equal(s.Named, []string{"n2", "n3"}) {
		t.Errorf("only problems that degrade count: got %+v", s)
	}
}
