package annotations

import (
	"context"
	"errors"
	"net/url"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/internal/authorities"
	"github.com/runink/runink/internal/errs"
)

const (
	connections = 8
	connectTime = 10 * time.Second
)

// postgres is a pool of connections to the database. It uses pgx's package pgconn alone, because the whole driver would
// add several megabytes to the program of every node.
type postgres struct {
	config *pgconn.Config
	turns  chan struct{}

	mu     sync.Mutex
	idle   []*pgconn.PgConn
	closed bool
}

func newPostgres(s setting, password string) (*postgres, error) {
	invalid := func(why string) error {
		return errs.E(errs.Invalid, "", "%s", why).WithField("url").WithHint("write postgres://USER@HOST:PORT/DATABASE, and give the password apart")
	}
	u, err := url.Parse(s.URL)
	if err != nil || u.Scheme != "postgres" && u.Scheme != "postgresql" || u.Hostname() == "" || u.User.Username() == "" {
		return nil, invalid("the address does not name a user and a host of PostgreSQL")
	}
	if _, has := u.User.Password(); has {
		return nil, invalid("the address holds a password")
	}
	query := u.Query()
	for name := range query { // The others name files of the control node, or hold secrets.
		if name != "sslmode" && name != "search_path" {
			return nil, invalid("the address may have only the parameters sslmode and search_path")
		}
	}
	if !query.Has("sslmode") {
		query.Set("sslmode", "verify-full")
	}
	u.RawQuery = query.Encode()
	config, err := pgconn.ParseConfig(u.String())
	if err != nil {
		return nil, invalid(err.Error())
	}
	if config.TLSConfig != nil {
		if config.TLSConfig.RootCAs, err = authorities.Pool(s.CA); err != nil {
			return nil, err
		}
	}
	config.Password, config.ConnectTimeout = password, connectTime
	for name, value := range map[string]string{"application_name": "runink", "client_encoding": "UTF8", "jit": "off", "extra_float_digits": "3"} {
		config.RuntimeParams[name] = value
	}
	return &postgres{config: config, turns: make(chan struct{}, connections)}, nil
}

// with lends fn a connection. A connection on which fn fails is closed, which ends its transaction.
func (p *postgres) with(ctx context.Context, fn func(*pgconn.PgConn) error) error {
	select {
	case p.turns <- struct{}{}:
		defer func() { <-p.turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	conn, err := p.take(ctx)
	if err == nil {
		err = fn(conn)
		p.give(conn, err == nil)
	}
	if _, ours := errors.AsType[*errs.Error](err); err == nil || ours || ctx.Err() != nil {
		return err
	}
	return errs.E(errs.Conflict, "", "PostgreSQL at %s: %w", p.config.Host, err).WithHint("an operator checks the database that `runink annotations store` shows")
}

func (p *postgres) take(ctx context.Context) (*pgconn.PgConn, error) {
	for {
		p.mu.Lock()
		var conn *pgconn.PgConn
		if n := len(p.idle) - 1; n >= 0 {
			conn, p.idle = p.idle[n], p.idle[:n]
		}
		p.mu.Unlock()
		if conn == nil {
			return pgconn.ConnectConfig(ctx, p.config.Copy())
		}
		probe, cancel := context.WithTimeout(ctx, connectTime)
		err := conn.Ping(probe) // The server may have restarted.
		cancel()
		if err == nil {
			return conn, nil
		}
		p.give(conn, false)
	}
}

func (p *postgres) give(conn *pgconn.PgConn, good bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if good && !p.closed {
		p.idle = append(p.idle, conn)
	} else {
		hangUp(conn)
	}
}

func hangUp(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx) // The socket is closed whatever the server answers.
}

// close ends the idle connections, and the others when they are given back. p may be nil.
func (p *postgres) close() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.idle {
		hangUp(conn)
	}
	p.idle, p.closed = nil, true
}
