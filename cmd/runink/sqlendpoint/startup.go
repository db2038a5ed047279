package sqlendpoint

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"google.golang.org/grpc/metadata"

	"github.com/runink/runink/internal/errs"
)

const (
	startupTimeout  = 30 * time.Second
	maxPasswordSize = 16 << 10
)

// startSession returns nil if the connection has ended instead.
func (s *Server) startSession(ctx context.Context, conn net.Conn) *session {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c := &session{server: s, socket: conn, prepared: map[string]*prepared{}, portals: map[string]*portal{}, status: idle}
	c.use(conn)
	if err := c.recovering(ctx, c.start); err != nil {
		c.finish(ctx, err)
		return nil
	}
	return c
}

// run serves a session that has started, and returns why it has ended.
func (c *session) run(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { c.socket.Close() })()
	var watchers sync.WaitGroup
	defer watchers.Wait()
	ctx, end := context.WithCancelCause(c.withPassword(ctx))
	defer end(nil)
	watchers.Go(func() { watchConnection(ctx, c.socket, end) })
	watchers.Go(func() { c.watchAccess(ctx, end) })
	watchers.Go(func() {
		<-ctx.Done()
		_ = c.socket.SetReadDeadline(time.Unix(1, 0)) // It fails only if the socket is closed, which also ends a read.
	})
	return c.recovering(ctx, c.serve)
}

// finish frees what a session holds, and tells the client why it has ended.
func (c *session) finish(ctx context.Context, err error) {
	defer c.socket.Close()
	c.closePortals(func(*portal) bool { return true })
	c.server.remove(c)
	if errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF) || ctx.Err() != nil {
		return
	}
	c.send(errorResponse("FATAL", err))
	c.server.Log.Info("closed a connection", "address", c.socket.RemoteAddr(), "herd", c.herd, "err", errors.Join(err, c.out.Flush()))
}

// recovering recovers from a panic, as net/http does, so that one client's input cannot end the sessions of the others.
func (c *session) recovering(ctx context.Context, phase func(context.Context) error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			c.server.Log.Error("a session has panicked", "err", v, "stack", string(debug.Stack()))
			err = failure(codeInternal, "see the endpoint's log", "internal error")
		}
	}()
	return phase(ctx)
}

func (c *session) withPassword(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", c.authorization)
}

// use starts to use a connection. It drops any input that has been read ahead, which must not pass for encrypted input.
func (c *session) use(conn net.Conn) {
	const bufferSize = 32 << 10
	c.conn = conn
	c.in = newInput(conn)
	c.out = bufio.NewWriterSize(timedWriter{conn, c.server.QueryTimeout}, bufferSize)
}

// timedWriter fails if the client stops reading.
type timedWriter struct {
	conn    net.Conn
	timeout time.Duration
}

// Write implements io.Writer.
func (w timedWriter) Write(data []byte) (int, error) {
	if err := w.conn.SetWriteDeadline(time.Now().Add(max(w.timeout, startupTimeout))); err != nil {
		return 0, err
	}
	return w.conn.Write(data)
}

// start returns io.EOF for a connection that only cancels a query.
func (c *session) start(ctx context.Context) error {
	if err := c.conn.SetDeadline(time.Now().Add(startupTimeout)); err != nil {
		return err
	}
	startup, err := c.negotiate()
	if err != nil {
		return err
	}
	c.user = startup.Parameters["user"]
	c.herd = startup.Parameters["database"]
	if c.herd == "" {
		c.herd = c.user
	}
	if c.herd == "" {
		return failure(codeUnknownDatabase, "use the name of a herd", "no database is specified")
	}
	if err := c.authenticate(ctx); err != nil {
		return err
	}
	if err := c.server.admit(c); err != nil {
		return err
	}
	c.share = &share{server: c.server, herd: c.herd, idle: map[*query]func(){}}
	c.send(&pgproto3.AuthenticationOk{})
	if err := c.applyStartupSettings(startup.Parameters); err != nil {
		return err
	}
	c.send(&c.key)
	return c.ready()
}

func (c *session) negotiate() (*pgproto3.StartupMessage, error) {
	for {
		message, err := c.in.receiveStartup()
		if err != nil {
			return nil, err
		}
		_, isEncrypted := c.conn.(*tls.Conn)
		needsTLS := c.server.tls != nil && !isEncrypted
		switch m := message.(type) {
		case *pgproto3.CancelRequest: // Many clients send it without TLS.
			c.server.cancel(m)
			return nil, io.EOF
		case *pgproto3.StartupMessage:
			if needsTLS {
				return nil, failure(codeNotAuthorized, "connect with sslmode=verify-full", "the endpoint requires TLS")
			}
			c.declineExtensions(m)
			return m, nil
		case *pgproto3.SSLRequest:
			if needsTLS {
				_, err = c.conn.Write([]byte{'S'})
				c.use(tls.Server(c.conn, c.server.tls))
				break
			}
			_, err = c.conn.Write([]byte{'N'})
		default:
			_, err = c.conn.Write([]byte{'N'})
		}
		if err != nil {
			return nil, err
		}
	}
}

// declineExtensions makes a newer client use version 3.0 of the protocol.
func (c *session) declineExtensions(m *pgproto3.StartupMessage) {
	var options []string
	for name := range m.Parameters {
		if strings.HasPrefix(name, "_pq_.") {
			options = append(options, name)
			delete(m.Parameters, name)
		}
	}
	if m.ProtocolVersion != pgproto3.ProtocolVersion30 || options != nil {
		c.send(&pgproto3.NegotiateProtocolVersion{NewestMinorProtocol: pgproto3.ProtocolVersion30, UnrecognizedOptions: options})
	}
}

// authenticate asks for the password itself, because only the cluster can check it.
func (c *session) authenticate(ctx context.Context) error {
	c.send(&pgproto3.AuthenticationCleartextPassword{})
	if err := errors.Join(c.in.SetAuthType(pgproto3.AuthTypeCleartextPassword), c.out.Flush()); err != nil {
		return err
	}
	message, err := c.in.receive(maxPasswordSize)
	if err != nil {
		return err
	}
	const hint = "use an API key or a session token as the password"
	m, ok := message.(*pgproto3.PasswordMessage)
	if !ok || m.Password == "" || strings.ContainsFunc(m.Password, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return failure(codeInvalidPassword, hint, "password authentication failed")
	}
	c.authorization = "Bearer " + m.Password
	switch err = c.checkAccess(c.withPassword(ctx)); {
	case errors.Is(err, errs.Unauthenticated):
		return failure(codeInvalidPassword, hint, "password authentication failed: %v", err)
	case errors.Is(err, errs.NotFound):
		return failure(codeUnknownDatabase, "use the name of a herd", "database %q does not exist", c.herd)
	}
	return err
}

func (c *session) applyStartupSettings(parameters map[string]string) error {
	given, err := parseOptions(parameters["options"])
	if err != nil {
		return err
	}
	for name, value := range parameters {
		if !slices.Contains([]string{"user", "database", "options"}, name) {
			given[strings.ToLower(name)] = value
		}
	}
	c.initial = defaultSettings(c.user)
	for _, name := range slices.Sorted(maps.Keys(given)) {
		value, err := checkSetting(name, given[name])
		switch {
		case err == nil:
			c.initial[name] = value
		case name == "timezone": // JDBC sends the zone of its machine, without being asked to.
			c.warn(codeWarning, "the time zone of the session is UTC, not %s", given[name])
		default:
			return err
		}
	}
	c.settings = settings{session: c.initial}
	c.committed = c.settings
	return nil
}

// parseOptions parses the command line for the server, which can hold -c NAME=VALUE and --NAME=VALUE.
func parseOptions(text string) (map[string]string, error) {
	const escapedSpace = "\x00"
	given := map[string]string{}
	for word := range strings.FieldsSeq(strings.NewReplacer(`\\`, `\`, `\ `, escapedSpace).Replace(text)) {
		if word == "-c" {
			continue
		}
		word = strings.TrimPrefix(strings.TrimPrefix(word, "-c"), "--")
		name, value, found := strings.Cut(strings.ReplaceAll(word, escapedSpace, " "), "=")
		if !found {
			return nil, failure(codeSyntax, "write -c NAME=VALUE", "invalid option %q", word)
		}
		given[strings.ReplaceAll(strings.ToLower(name), "-", "_")] = value
	}
	return given, nil
}
