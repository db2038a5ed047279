package sqlendpoint

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Limits on what a session can make the endpoint hold.
const (
	maxMessageSize   = syntax.MaxBytes + 64<<10
	maxPreparedBytes = 16 << 20
	maxPrepared      = 10_000
	maxPortals       = 64
	maxSavepoints    = 1_000
)

// session is a connection. Only its own goroutine uses it, except for key, active, share and accessVersions.
type session struct {
	server *Server
	socket net.Conn
	conn   net.Conn // socket, or TLS over it
	in     *input
	// out keeps its first error, so send need not return one.
	out *bufio.Writer

	user, herd, authorization string
	key                       pgproto3.BackendKeyData
	// active is the query that a request to cancel would end, or nil.
	active atomic.Pointer[query]

	releaseConnection func() // nil until the session is admitted
	share             *share
	// current is the query whose rows may be read without calling resume. It is nil once the client has had to answer.
	current *query
	// accessVersions maps each open *query to the access version that the API gave it.
	accessVersions sync.Map

	prepared map[string]*prepared
	portals  map[string]*portal // including cursors
	// skipsToSync is true after an error in the extended protocol.
	skipsToSync bool

	transaction
	initial  map[string]string // the settings that RESET restores
	reported map[string]string // the settings that the client knows
}

// serve handles messages until the session ends. It returns io.EOF if the client has ended it.
func (c *session) serve(ctx context.Context) error {
	for {
		message, err := c.receive(ctx)
		if skipped, ok := errors.AsType[*tooLarge](err); ok {
			if err = c.refuse(skipped); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *pgproto3.Terminate:
			return io.EOF
		case *pgproto3.Sync:
			c.skipsToSync = false
			err = c.ready()
		case *pgproto3.Flush:
			err = c.flush()
		case *pgproto3.CopyData, *pgproto3.CopyDone, *pgproto3.CopyFail: // They may follow a refused COPY FROM.
		case *pgproto3.Query:
			if !c.skipsToSync {
				c.report(c.simpleQuery(ctx, m.String))
				err = c.ready()
			}
		case *pgproto3.FunctionCall:
			c.report(failure(codeNotSupported, "", "the function call protocol is not supported"))
			err = c.ready()
		default:
			if !c.skipsToSync && c.report(c.extended(ctx, m)) {
				c.skipsToSync = true
				err = c.out.Flush()
			}
		}
		if err != nil {
			return err
		}
	}
}

// refuse answers a message that was too large, as if it had failed.
func (c *session) refuse(m *tooLarge) error {
	const kindQuery, kindCopyData = 'Q', 'd'
	if c.skipsToSync || m.kind == kindCopyData {
		return nil
	}
	c.report(m.refusal())
	if m.kind == kindQuery {
		return c.ready()
	}
	c.skipsToSync = true
	return c.out.Flush()
}

func (c *session) receive(ctx context.Context) (pgproto3.FrontendMessage, error) {
	c.active.Store(nil)
	// This order ensures that the deadline cannot replace the one with which run interrupts the read.
	if err := cmp.Or(c.conn.SetReadDeadline(time.Now().Add(c.server.IdleTimeout)), context.Cause(ctx)); err != nil {
		return nil, err
	}
	message, err := c.in.receive(maxMessageSize)
	switch _, isSkipped := errors.AsType[*tooLarge](err); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err == nil, isSkipped, errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF):
		return message, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, failure(codeIdleTimeout, "", "terminating connection after %s of idleness", c.server.IdleTimeout)
	default:
		return nil, failure(codeProtocolViolation, "", "invalid message: %v", err)
	}
}

func (c *session) send(message pgproto3.BackendMessage) {
	data, err := message.Encode(c.out.AvailableBuffer())
	if err != nil { // The message is too large. The client must not go on without it.
		c.server.Log.Warn("cannot encode a message", "err", err)
		c.conn.Close()
	}
	c.out.Write(data)
}

func (c *session) warn(code, format string, args ...any) {
	c.send((*pgproto3.NoticeResponse)(errorResponse("WARNING", failure(code, "", format, args...))))
}

func (c *session) complete(format string, args ...any) {
	c.send(&pgproto3.CommandComplete{CommandTag: fmt.Appendf(nil, format, args...)})
}

// report sends an error, which fails the transaction. It returns false if err is nil.
func (c *session) report(err error) bool {
	if err == nil {
		return false
	}
	c.send(errorResponse("ERROR", err))
	c.abort()
	return true
}

// ready ends the implicit transaction, if there is one, and asks for the next query.
func (c *session) ready() error {
	if c.status == idle {
		c.commit()
	}
	c.reportSettings()
	c.send(&pgproto3.ReadyForQuery{TxStatus: c.status})
	return c.flush()
}

// flush sends the responses, after which the client may be idle for any time.
func (c *session) flush() error {
	c.current = nil
	_ = c.share.pause() // A cursor beyond the limit keeps its place, and the session's next query reports the limit.
	return c.out.Flush()
}

func (c *session) simpleQuery(ctx context.Context, text string) error {
	delete(c.prepared, "")
	statements, err := syntax.ParseStatements(text)
	if err != nil {
		return located(err, text, 0)
	}
	if len(statements) == 0 {
		c.send(&pgproto3.EmptyQueryResponse{})
	}
	for _, statement := range statements {
		c.closePortal("")
		p := &portal{prepared: &prepared{text: text, statement: statement}, isInScript: len(statements) > 1}
		err := c.open(ctx, p)
		if err == nil && p.rows != nil {
			c.sendDescription(p.rows.columns(), nil)
		}
		if err == nil {
			err = c.execute(ctx, p, 0)
		}
		if p.close(); err != nil {
			return err
		}
	}
	return nil
}
