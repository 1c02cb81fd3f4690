package main

// The messages of trefoil-agent's protocol (src/proto/news.proto), as far as a simulated agent needs them.

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	awaitPath = "/trefoil.agent.v1.News/Await"
	syncPath  = "/trefoil.agent.v1.News/Sync"
	renewPath = "/spire.api.server.agent.v1.Agent/RenewAgent"
)

// eachField calls `visit` for the fields of a message, with the bytes or the number of each.
func eachField(message []byte, visit func(field protowire.Number, data []byte, number uint64)) {
	for len(message) > 0 {
		field, kind, n := protowire.ConsumeField(message)
		if n < 0 {
			check(protowire.ParseError(n))
		}
		value := message[protowire.SizeTag(field):n]
		if kind == protowire.BytesType {
			data, _ := protowire.ConsumeBytes(value)
			visit(field, data, 0)
		} else {
			number, _ := protowire.ConsumeVarint(value)
			visit(field, nil, number)
		}
		message = message[n:]
	}
}

// fieldAt follows field numbers into nested messages. It returns nil if a field is absent.
func fieldAt(message []byte, path ...protowire.Number) []byte {
	for _, wanted := range path {
		outer := message
		message = nil
		eachField(outer, func(field protowire.Number, data []byte, _ uint64) {
			if field == wanted {
				message = data
			}
		})
	}
	return message
}

func withBytes(message []byte, field protowire.Number, data []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, field, protowire.BytesType), data)
}

func withNumber(message []byte, field protowire.Number, number uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(message, field, protowire.VarintType), number)
}

type news struct {
	mark                       string
	pingEvery, reconnectSpread time.Duration
}

func parseNews(message []byte) (out news) {
	eachField(message, func(field protowire.Number, data []byte, number uint64) {
		switch field {
		case 1:
			out.mark = string(data)
		case 2:
			out.pingEvery = time.Duration(number) * time.Millisecond
		case 5:
			out.reconnectSpread = time.Duration(number) * time.Millisecond
		}
	})
	return out
}

// awaitRequest accepts the shortest of the agent's waits that has room for four PINGs.
func awaitRequest(last news) []byte {
	wait := 5 * time.Minute
	for _, shorter := range []time.Duration{2 * time.Minute, time.Minute, 30 * time.Second} {
		if shorter >= 4*last.pingEvery {
			wait = shorter
		}
	}
	return withNumber(withBytes(nil, 1, []byte(last.mark)), 4, uint64(wait.Milliseconds()))
}

func renewRequest(csr []byte) []byte {
	return withBytes(nil, 1, withBytes(nil, 1, csr))
}

// parseSVID reads a message X509SVID.
func parseSVID(message []byte) (chain [][]byte, expiry time.Time) {
	eachField(message, func(field protowire.Number, data []byte, number uint64) {
		switch field {
		case 1:
			chain = append(chain, data)
		case 3:
			expiry = time.Unix(int64(number), 0)
		}
	})
	return chain, expiry
}

type syncResponse struct {
	items, results [][]byte
	outdated       map[uint64]bool
	more           bool
	news, renewal  []byte
}

func parseSyncResponse(message []byte) syncResponse {
	out := syncResponse{outdated: map[uint64]bool{}}
	eachField(message, func(field protowire.Number, data []byte, number uint64) {
		switch field {
		case 1:
			out.items = append(out.items, data)
		case 2: // packed
			for n := 0; len(data) > 0 && n >= 0; data = data[max(n, 0):] {
				number, n = protowire.ConsumeVarint(data)
				out.outdated[number] = true
			}
		case 3:
			out.more = number != 0
		case 5:
			out.news = data
		case 6:
			eachField(data, func(_ protowire.Number, result []byte, _ uint64) {
				out.results = append(out.results, result)
			})
		case 8:
			out.renewal = data
		}
	})
	return out
}
