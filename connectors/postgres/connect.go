package postgres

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

// database implements the connector.
type database struct {
	// splitBlocks is the number of table blocks in one split.
	splitBlocks int64
	// snapshotChunk is the number of bytes between two positions in the first snapshot of change data capture.
	snapshotChunk int
	limits        sqldb.Limits
	// These override the constants of the same names if they are not 0.
	watchdogInterval, takeoverDelay time.Duration

	mu sync.Mutex
	// snapshot is the connection that holds the splits' snapshot in an open transaction. It stays open until the
	// process exits or splits are listed again.
	snapshot      *pgx.Conn
	stopAdmitting func()   // ends admitReaders, and waits for it; nil if it is not running
	relation      relation // the relation whose splits were listed
	columns       []sourceColumn
	// session is reused between the publications of a streaming run.
	session *sinkSession
}

// connect opens a connection to an endpoint. The caller must close it.
func connect(ctx context.Context, p *parsedEndpoint, auth string) (*pgx.Conn, error) {
	cfg, err := configOf(p, auth)
	if err != nil {
		return nil, err
	}
	c, err := pgx.ConnectConfig(ctx, cfg)
	return c, explain(err, "connect to %s", p.Address())
}

// connectWatched is like connect, for a streaming run. A watchdog monitors the connection until it is closed or ctx
// is done.
func (d *database) connectWatched(ctx context.Context, p *parsedEndpoint, auth string, replication bool) (*pgx.Conn, error) {
	cfg, err := configOf(p, auth)
	if err != nil {
		return nil, err
	}
	target := p.Address()
	if replication {
		cfg.RuntimeParams["replication"], target = "database", target+" for replication"
	}
	monitor := newWatchdog(&cfg.Config, cmp.Or(d.watchdogInterval, watchdogInterval))
	c, err := pgx.ConnectConfig(ctx, cfg)
	if replication && hasCode(err, insufficientPrivilege) {
		return nil, connector.Invalid("ask a superuser to run: ALTER ROLE "+quote(cfg.User)+" REPLICATION", "this user is not allowed to use replication")
	}
	if err == nil {
		if err = monitor.start(ctx, c.PgConn()); err != nil {
			closeNow(ctx, c)
		}
	}
	return c, explain(err, "connect to %s", target)
}

const connectTimeout = 30 * time.Second

func configOf(p *parsedEndpoint, auth string) (*pgx.ConnConfig, error) {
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
	if err != nil { // the error text includes the URL
		return nil, connector.Invalid("check the PG* environment variables, ~/.pg_service.conf and ~/.postgresql", "cannot read the PostgreSQL client settings")
	}
	if secret.Certificates() {
		cfg.TLSConfig = sqldb.ConfigureVerification(secret.Over(cfg.TLSConfig), p.Host, mode == "verify-ca", mode == "verify-full")
	}
	cfg.DialFunc = dialCoalescing
	// Do not resolve the host name here. In a cluster, the node resolves it when the connector dials.
	cfg.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	cfg.ConnectTimeout = connectTimeout
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec // avoid cached prepared statements, because a pooler may run each statement on a different connection
	return cfg, nil
}

// closeNow closes a connection and ignores the result. Either the connection's work is done, or the caller already
// has a more useful error.
func closeNow(ctx context.Context, c interface{ Close(context.Context) error }) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = c.Close(ctx)
}

// userOf returns the user and password to connect with. The secret is either USER:PASSWORD or a connection string,
// whose other settings are ignored. Without a secret, pgx looks in the same places as psql.
func userOf(auth, uriUser string) (*url.Userinfo, error) {
	if auth == "" {
		switch {
		case uriUser != "":
			return url.User(uriUser), nil
		case os.Getenv(connector.EgressEnv) != "":
			return nil, serverKind.MissingCredentialsError()
		}
		return nil, nil
	}
	prefix, _, _ := strings.Cut(auth, ":")
	if strings.Contains(auth, "://") || strings.Contains(prefix, "=") {
		if cfg, err := pgx.ParseConfig(auth); err == nil {
			return url.UserPassword(cfg.User, cfg.Password), nil
		}
		auth = "" // the parse error would include the password
	}
	user, password, err := serverKind.Credentials(auth)
	return url.UserPassword(user, password), err
}
