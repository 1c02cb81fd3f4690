package main

// A gRPC client for unary calls that needs no goroutine of its own. grpc-go needs three for each connection, and
// several times the CPU time and memory, which 100,000 agents beside their servers cannot spare.

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"strconv"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	frameHeader = 9
	frameMax    = 16 << 10
	lightWindow = 1 << 30 // never replenished: no simulated agent receives this much
)

var errGoAway = errors.New("the server sent GOAWAY")

type lightCall struct {
	stream uint32
	body   []byte
	done   bool
	err    error
}

// message returns the response of a call that is done.
func (c *lightCall) message() ([]byte, error) {
	if c.err != nil {
		return nil, c.err
	}
	if len(c.body) < 5 {
		return nil, status.Error(codes.Internal, "the response has no message")
	}
	return c.body[5:], nil
}

type lightConn struct {
	*tls.Conn
	out     []byte
	headers bytes.Buffer
	encoder *hpack.Encoder
	decoder *hpack.Decoder

	head    [frameHeader]byte // with `payload` and `have`, a frame that a timeout has interrupted
	payload []byte
	have    int

	calls      []*lightCall
	nextStream uint32
	ready      bool // the server's SETTINGS have arrived
	draining   bool
	pingedAt   time.Time // zero: no PING is unanswered
}

func newLightConn(conn *tls.Conn) *lightConn {
	c := &lightConn{Conn: conn, nextStream: 1, out: []byte(http2.ClientPreface)}
	c.encoder, c.decoder = hpack.NewEncoder(&c.headers), hpack.NewDecoder(4096, nil)
	window := binary.BigEndian.AppendUint32(nil, lightWindow)
	c.queue(http2.FrameSettings, 0, 0, append([]byte{0, byte(http2.SettingInitialWindowSize)}, window...))
	c.queue(http2.FrameWindowUpdate, 0, 0, window)
	return c
}

func (c *lightConn) queue(kind http2.FrameType, flags http2.Flags, stream uint32, payload []byte) {
	n := len(payload)
	c.out = append(c.out, byte(n>>16), byte(n>>8), byte(n), byte(kind), byte(flags))
	c.out = append(binary.BigEndian.AppendUint32(c.out, stream), payload...)
}

// begin queues a call. The request must fit into the initial window of a stream, 64 KiB.
func (c *lightConn) begin(path string, request []byte) *lightCall {
	call := &lightCall{stream: c.nextStream}
	c.nextStream += 2
	c.calls = append(c.calls, call)
	c.headers.Reset()
	for _, field := range [...][2]string{{":method", "POST"}, {":scheme", "https"}, {":path", path},
		{":authority", "server"}, {"content-type", "application/grpc"}, {"te", "trailers"}} {
		c.encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
	}
	c.queue(http2.FrameHeaders, http2.FlagHeadersEndHeaders, call.stream, c.headers.Bytes())
	data := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
	for ; len(data) > frameMax; data = data[frameMax:] {
		c.queue(http2.FrameData, 0, call.stream, data[:frameMax])
	}
	c.queue(http2.FrameData, http2.FlagDataEndStream, call.stream, data)
	return call
}

func (c *lightConn) ping() {
	c.pingedAt = time.Now()
	c.queue(http2.FramePing, 0, 0, make([]byte, 8))
}

// step sends what is queued, and handles one frame. After a read timeout it can be called again.
func (c *lightConn) step() error {
	if len(c.out) > 0 {
		if _, err := c.Write(c.out); err != nil {
			return errors.New(err.Error()) // not a timeout that the caller may ignore
		}
		c.out = nil
	}
	for c.have < frameHeader+len(c.payload) {
		into := c.head[min(c.have, frameHeader):]
		if c.have >= frameHeader {
			into = c.payload[c.have-frameHeader:]
		}
		n, err := c.Read(into)
		if c.have += n; n > 0 && c.have == frameHeader {
			c.payload = make([]byte, binary.BigEndian.Uint32(c.head[:])>>8)
		}
		if n == 0 && err != nil {
			return err
		}
	}
	payload := c.payload
	c.have, c.payload = 0, nil
	stream := binary.BigEndian.Uint32(c.head[5:])
	return c.handle(http2.FrameType(c.head[3]), http2.Flags(c.head[4]), stream, payload)
}

func (c *lightConn) handle(kind http2.FrameType, flags http2.Flags, stream uint32, payload []byte) error {
	call := &lightCall{}
	for _, open := range c.calls {
		if open.stream == stream {
			call = open
		}
	}
	switch {
	case kind == http2.FrameSettings && !flags.Has(http2.FlagSettingsAck):
		c.ready = true
		c.queue(kind, http2.FlagSettingsAck, 0, nil)
	case kind == http2.FramePing && flags.Has(http2.FlagPingAck):
		c.pingedAt = time.Time{}
	case kind == http2.FramePing:
		c.queue(kind, http2.FlagPingAck, 0, payload)
	case kind == http2.FrameGoAway:
		c.draining = true
	case kind == http2.FrameData:
		call.body = append(call.body, payload...)
	case kind == http2.FrameRSTStream:
		c.finish(call, status.Error(codes.Unavailable, "the stream was reset"))
	case kind == http2.FrameHeaders:
		fields, err := c.decoder.DecodeFull(payload)
		if err != nil {
			return err
		}
		if flags.Has(http2.FlagHeadersEndStream) {
			c.finish(call, statusOf(fields))
		}
	}
	return nil
}

func (c *lightConn) finish(call *lightCall, err error) {
	for i, open := range c.calls {
		if open == call {
			call.done, call.err = true, err
			c.calls = append(c.calls[:i:i], c.calls[i+1:]...)
			return
		}
	}
}

func statusOf(trailers []hpack.HeaderField) error {
	code, text := int(codes.Unknown), ""
	for _, field := range trailers {
		switch field.Name {
		case "grpc-status":
			code, _ = strconv.Atoi(field.Value)
		case "grpc-message":
			text = field.Value
		}
	}
	return status.Error(codes.Code(code), text)
}
