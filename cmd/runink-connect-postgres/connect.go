package main

import (
	"cmp"
	"context"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// database is the connector.
type database struct {
	// splitBlocks is how many blocks of a table a split has.
	splitBlocks int64
	limits      sqldb.Limits
	// silenceCheck replaces that constant if it is not 0.
	silenceCheck time.Duration

	mu sync.Mutex
	// snapshot is the connection whose transaction keeps what the splits were listed from. It ends with the
	// process, or with the next list.
	snapshot *pgx.Conn
	from     relation // of the list
	columns  []selected
	// writer stays between the publications of a run that never ends.
	writer *writer
}

// connect returns a connection for an endpoint. The caller closes it.
func connect(ctx context.Context, p *place, auth string) (*pgx.Conn, error) {
	cfg, err := configOf(p, auth)
	if err != nil {
		return nil, err
	}
	c, err := pgx.ConnectConfig(ctx, cfg)
	return c, explain(err, "connect to %s", p.Address())
}

// connectWatched is connect for a streaming run. A watchdog watches the connection until it is closed or ctx ends.
func (d *database) connectWatched(ctx context.Context, p *place, auth string, replication bool) (*pgx.Conn, error) {
	cfg, err := configOf(p, auth)
	if err != nil {
		return nil, err
	}
	what := p.Address()
	if replication {
		cfg.RuntimeParams["replication"], what = "database", what+" for replication"
	}
	dog := newWatchdog(&cfg.Config, cmp.Or(d.silenceCheck, silenceCheck))
	c, err := pgx.ConnectConfig(ctx, cfg)
	if replication && hasCode(err, noRight) {
		return nil, connector.Invalid("have a superuser run this: ALTER ROLE "+quote(cfg.User)+" REPLICATION", "this user may not read changes")
	}
	if err == nil {
		if err = dog.start(ctx, c.PgConn()); err != nil {
			closeNow(ctx, c)
		}
	}
	return c, explain(err, "connect to %s", what)
}

const connectTime = 30 * time.Second

func configOf(p *place, auth string) (*pgx.ConnConfig, error) {
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, err
	}
	user, err := userOf(secret.Credentials, p.User)
	if err != nil {
		return nil, err
	}
	mode := p.sslmode
	if secret.Certificates() {
		switch mode {
		case "disable":
			return nil, trust.Unused("remove sslmode=disable")
		case "allow", "prefer":
			mode = "require"
		}
	}
	u := url.URL{
		Scheme: "postgres", User: user, Host: p.Address(), Path: "/" + p.Database,
		RawQuery: url.Values{"sslmode": {mode}, "application_name": {"runink"}, "client_encoding": {"UTF8"}}.Encode(),
	}
	cfg, err := pgx.ParseConfig(u.String())
	if err != nil { // its text has the URL
		return nil, connector.Invalid("see whether the PG variables, ~/.pg_service.conf and ~/.postgresql are right", "the settings for PostgreSQL cannot be read")
	}
	if secret.Certificates() {
		cfg.TLSConfig = sqldb.Secured(secret.Over(cfg.TLSConfig), p.Host, mode == "verify-ca", mode == "verify-full")
	}
	cfg.DialFunc = dialGathering
	// In a cluster the node resolves names.
	cfg.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	cfg.ConnectTimeout = connectTime
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec // a pooler may give each statement another connection
	return cfg, nil
}

// closeNow ends a connection whose work is done, or which has an error that tells more than that of its end.
func closeNow(ctx context.Context, c interface{ Close(context.Context) error }) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = c.Close(ctx)
}

// userOf returns who connects: by a secret with USER:PASSWORD or with a connection string, of which the rest is
// not used. Without a secret, pgx looks where psql does.
func userOf(auth, inURI string) (*url.Userinfo, error) {
	if auth == "" {
		switch {
		case inURI != "":
			return url.User(inURI), nil
		case os.Getenv(connector.EgressEnv) != "":
			return nil, system.NoCredentials()
		}
		return nil, nil
	}
	before, _, _ := strings.Cut(auth, ":")
	if strings.Contains(auth, "://") || strings.Contains(before, "=") {
		if cfg, err := pgx.ParseConfig(auth); err == nil {
			return url.UserPassword(cfg.User, cfg.Password), nil
		}
		auth = "" // its error would have the password
	}
	user, password, err := system.Credentials(auth)
	return url.UserPassword(user, password), err
}
