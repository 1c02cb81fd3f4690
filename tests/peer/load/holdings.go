package main

// What a simulated agent reports about its SVIDs (src/proto/holders.proto). Each entry has one workload.

import (
	"bytes"
	"hash/fnv"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// holdingKey follows src/proto/holding_key.h.
func holdingKey(entry []byte) uint64 {
	hash := func(parts ...[]byte) uint64 {
		sum := fnv.New64a()
		sum.Write(bytes.Join(parts, nil))
		return (sum.Sum64() ^ sum.Sum64()>>32) * 0x9e3779b97f4a7c15
	}
	id := hash([]byte("spiffe://"), fieldAt(entry, 2, 1), fieldAt(entry, 2, 2))
	return id>>20<<20 | hash(fieldAt(entry, 1))>>44
}

// serialOf reads the integer that follows two long headers and the version.
func serialOf(certificate []byte) (serial [16]byte) {
	number := bytes.TrimLeft(certificate[15:15+certificate[14]], "\x00")
	copy(serial[len(serial)-len(number):], number)
	return serial
}

func holdings(items []*item) []byte {
	now := uint64(time.Now().Unix())
	report := withNumber(nil, 1, now)
	for _, it := range items {
		if it.issuer != "" {
			row := protowire.AppendFixed64(protowire.AppendTag(nil, 1, protowire.Fixed64Type), it.key)
			row = withNumber(withBytes(row, 2, it.serial[:]), 3, uint64(it.expiry.Unix()))
			report = withBytes(report, 2, withNumber(withNumber(row, 4, now), 5, 1))
		}
	}
	return report
}
