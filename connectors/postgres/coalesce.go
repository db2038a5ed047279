package postgres

import (
	"bufio"
	"context"
	"io"
	"net"
	"time"

	"github.com/runink/runink/sdk/connector"
)

// PostgreSQL sends rows in chunks of serverChunkSize bytes. Waking the reader for every chunk slows down the server,
// which is the bottleneck of a COPY. The connector therefore lets chunks accumulate, much like interrupt coalescing
// in a network interface.
const (
	serverChunkSize = 8 << 10
	coalesceSize    = 128 << 10
	coalesceDelay   = 2 * time.Millisecond
)

// coalescingReader sleeps briefly before a read, so that more data can accumulate. It sleeps only if the previous
// read returned between serverChunkSize and coalesceSize bytes. A smaller read was a short response, which must not
// be delayed, and a larger read means that data is already waiting.
type coalescingReader struct {
	source       io.Reader
	lastReadSize int
}

func (g *coalescingReader) Read(p []byte) (n int, err error) {
	if g.lastReadSize >= serverChunkSize && g.lastReadSize < coalesceSize {
		time.Sleep(coalesceDelay)
	}
	g.lastReadSize, err = g.source.Read(p)
	return g.lastReadSize, err
}

type coalescingConn struct {
	net.Conn
	in *bufio.Reader
}

func (c coalescingConn) Read(p []byte) (int, error) { return c.in.Read(p) }

func dialCoalescing(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := connector.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return coalescingConn{c, bufio.NewReaderSize(&coalescingReader{source: c}, coalesceSize)}, nil
}
