package main

import (
	"bufio"
	"context"
	"io"
	"net"
	"time"

	"github.com/runink/runink/sdk/connector"
)

// PostgreSQL sends rows in pieces of serverPiece bytes. Waking the reader for each piece slows the server, which is the
// slowest part of a COPY. So the connector lets pieces gather, as a network card delays its interrupts.
const (
	serverPiece = 8 << 10
	gatherSize  = 128 << 10
	gatherTime  = 2 * time.Millisecond
)

// gatherer pauses after a read that shows a stream of rows with which it keeps up. Short answers are not delayed.
type gatherer struct {
	from io.Reader
	last int
}

func (g *gatherer) Read(p []byte) (n int, err error) {
	if g.last >= serverPiece && g.last < gatherSize {
		time.Sleep(gatherTime)
	}
	g.last, err = g.from.Read(p)
	return g.last, err
}

type gatheringConn struct {
	net.Conn
	in *bufio.Reader
}

func (c gatheringConn) Read(p []byte) (int, error) { return c.in.Read(p) }

func dialGathering(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := connector.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return gatheringConn{c, bufio.NewReaderSize(&gatherer{from: c}, gatherSize)}, nil
}
