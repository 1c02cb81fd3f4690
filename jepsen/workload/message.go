// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// message is an encoded Protocol Buffers message. It serves the few calls for which the harness has no generated code.
type message []byte

func (m message) with(field protowire.Number, value []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), value)
}

// values returns the encoded values of a field, without their tags.
func (m message) values(field protowire.Number) [][]byte {
	var found [][]byte
	for len(m) > 0 {
		number, _, size := protowire.ConsumeField(m)
		if size < 0 {
			break
		}
		if _, _, tag := protowire.ConsumeTag(m); number == field {
			found = append(found, m[tag:size])
		}
		m = m[size:]
	}
	return found
}

// all returns the messages or strings of a repeated field.
func (m message) all(field protowire.Number) []message {
	var found []message
	for _, value := range m.values(field) {
		contents, _ := protowire.ConsumeBytes(value)
		found = append(found, contents)
	}
	return found
}

func (m message) part(field protowire.Number) (last message) {
	for _, last = range m.all(field) {
	}
	return last
}

func (m message) text(field protowire.Number) string { return string(m.part(field)) }

func (m message) number(field protowire.Number) (last uint64) {
	for _, value := range m.values(field) {
		last, _ = protowire.ConsumeVarint(value)
	}
	return last
}

func invoke(ctx context.Context, conn *grpc.ClientConn, method string, request message) (message, error) {
	var in, out emptypb.Empty // an Empty keeps all fields as unknown ones
	in.ProtoReflect().SetUnknown([]byte(request))
	err := conn.Invoke(ctx, method, &in, &out, grpc.MaxCallRecvMsgSize(64<<20))
	return message(out.ProtoReflect().GetUnknown()), err
}
