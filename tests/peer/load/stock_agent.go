package main

// The calls of spire-agent for a simulated agent (after the command `poll`). The agent polls its entries and
// the bundle, and drops its connection after any failure. It has one connection, as it has behind a load balancer.

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	entryv1 "github.com/spiffe/spire-api-sdk/proto/spire/api/server/entry/v1"
	"golang.org/x/net/http2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const (
	entriesPath = "/spire.api.server.entry.v1.Entry/SyncAuthorizedEntries"
	bundlePath  = "/spire.api.server.bundle.v1.Bundle/GetBundle"
	signPath    = "/spire.api.server.svid.v1.SVID/BatchNewX509SVID"

	stockConnect    = 20 * time.Second // grpc-go's timeout for a dial with its handshake
	stockMaxBackOff = 8 * time.Minute
)

var entriesRequest, _ = proto.Marshal(&entryv1.SyncAuthorizedEntriesRequest{OutputMask: agentMask})

// runStock takes over the agent's connection, and never returns.
func (a *simulatedAgent) runStock() {
	if a.await != nil && !a.await.done {
		a.conn.queue(http2.FrameRSTStream, 0, a.await.stream, []byte{0, 0, 0, byte(http2.ErrCodeCancel)})
	}
	a.restStock(randomPart(time.Duration(a.syncInterval.Load())))
	for {
		interval := time.Duration(a.syncInterval.Load())
		a.followPlan()
		err := a.poll()
		if a.settle(err == nil); err == nil {
			a.pause = interval
			a.polls.Add(1)
		} else {
			a.failed(err)
			a.disconnect()
			a.pause = min(max(a.pause, interval)*3/2, 48*interval, stockMaxBackOff)
		}
		a.restStock(a.pause*9/10 + randomPart(a.pause/5))
	}
}

// restStock answers the server's frames until the next poll. A new interval moves that poll to a random moment in it.
func (a *simulatedAgent) restStock(pause time.Duration) {
	interval := a.syncInterval.Load()
	for end := time.Now().Add(pause); time.Now().Before(end); {
		if a.conn == nil {
			select {
			case <-time.After(time.Until(end)):
			case <-a.woken:
			}
		} else if a.conn.SetReadDeadline(end); interval == a.syncInterval.Load() {
			if err := a.conn.step(); err != nil && !isTimeout(err) || a.conn.draining {
				a.disconnect()
			}
		}
		if latest := a.syncInterval.Load(); latest != interval {
			a.pause, interval, end = 0, latest, time.Now().Add(randomPart(time.Duration(latest)))
		}
	}
}

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

func (a *simulatedAgent) connectStock() error {
	awaitTurn()
	a.server++
	dialer := net.Dialer{Deadline: time.Now().Add(stockConnect), LocalAddr: &net.TCPAddr{IP: a.source},
		Control: choosePortLate, KeepAlive: -1}
	tcp, err := dialer.Dial("tcp", addrs[a.server%len(addrs)])
	if err != nil {
		return err
	}
	tcp.SetDeadline(dialer.Deadline)
	return a.handshake(tcp, "h2")
}

func (a *simulatedAgent) callStock(path string, request []byte) ([]byte, error) {
	if a.conn == nil || a.conn.draining {
		a.disconnect()
		if err := a.connectStock(); err != nil {
			return nil, err
		}
	}
	call, deadline := a.conn.begin(path, request), time.Now().Add(callTimeout)
	for !call.done {
		a.conn.SetReadDeadline(deadline)
		if err := a.conn.step(); err != nil && (!isTimeout(err) || !time.Now().Before(deadline)) {
			return nil, fmt.Errorf("in a call: %w", err)
		}
	}
	return call.message()
}

func (a *simulatedAgent) poll() error {
	entries, err := a.callStock(entriesPath, entriesRequest)
	if err != nil {
		return err
	}
	a.takeEntries(entries)
	bundle, err := a.callStock(bundlePath, nil)
	if err != nil {
		return err
	}
	if latest := a.trustOf(string(bundle), bundle); latest != a.trust {
		a.setBundle(latest)
	}
	if err := a.signDue(); err != nil || time.Now().Before(a.own.renewAt) {
		return err
	}
	renewal, err := a.callStock(renewPath, renewRequest(a.csr))
	if err != nil {
		return err
	}
	a.disconnect() // the next call presents the new SVID
	return a.acceptOwn(renewal)
}

// takeEntries reads the one response that has all entries of an agent with less than a page of them.
func (a *simulatedAgent) takeEntries(response []byte) {
	known := a.items
	a.items = make([]*item, 0, len(known))
	eachField(response, func(_ protowire.Number, entry []byte, _ uint64) {
		id := fieldAt(entry, 1)
		if i := slices.IndexFunc(known, func(it *item) bool { return it.entryID == string(id) }); i >= 0 {
			a.items = append(a.items, known[i])
		} else {
			a.items = append(a.items, &item{entryID: string(id)})
		}
	})
}

func (a *simulatedAgent) signDue() error {
	due := a.dueItems()
	if len(due) == 0 {
		return nil
	}
	var request []byte
	for _, it := range due {
		request = withBytes(request, 1, withBytes(withBytes(nil, 1, []byte(it.entryID)), 2, a.csr))
	}
	response, err := a.callStock(signPath, request)
	eachField(response, func(_ protowire.Number, result []byte, _ uint64) {
		if len(due) > 0 && a.accept(&due[0].lifetime, fieldAt(result, 2)) != nil {
			due = due[1:]
		}
	})
	if err == nil && len(due) > 0 {
		return errNoSVID
	}
	return err
}
