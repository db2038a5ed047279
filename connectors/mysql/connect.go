package mysql

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/user"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// connection is a connection to a server. It uses the driver directly, because database/sql would copy every value
// and would silently replace a broken connection.
type connection struct {
	driver.Conn
	log    *driverLog
	config *mysql.Config
}

// writeTimeout is how long, in seconds, the server waits for a pipeline that applies backpressure.
const writeTimeout = "604800"

// disconnect closes the connection. The error is ignored, because the server notices the closed connection anyway.
func (c *connection) disconnect() { _ = c.Close() }

// connect opens a connection to an endpoint. The caller must call disconnect.
func connect(ctx context.Context, p *parsedEndpoint, auth string) (*connection, error) {
	log := &driverLog{}
	cfg := mysql.NewConfig()
	cfg.Net, cfg.Addr, cfg.DBName, cfg.DialFunc = "tcp", p.Address(), p.Database, p.dial
	cfg.Logger = log
	// Timestamps are in UTC. The write timeout is raised because a pipeline may be slow to consume rows, and by
	// default the server closes a connection that accepts no data for a minute.
	cfg.Params = map[string]string{"time_zone": "'+00:00'", "net_write_timeout": writeTimeout}
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, err
	}
	if cfg.User, cfg.Passwd, err = p.credentials(secret.Credentials); err != nil {
		return nil, err
	}
	if cfg.TLS, err = p.tlsConfig(secret); err != nil {
		return nil, err
	}
	cfg.AllowFallbackToPlaintext = p.sslmode == sslPreferred && !secret.Certificates()
	if err := cfg.Apply(mysql.Charset("utf8mb4", "")); err != nil {
		return nil, err
	}
	d, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	c, err := d.Connect(ctx)
	if err != nil {
		return nil, explain(log.explain(err), "connect to %s", p.Address())
	}
	return &connection{c, log, cfg}, nil
}

func (p *parsedEndpoint) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := connector.Dial(ctx, network, address)
	if err != nil || p.idleTimeout == 0 {
		return c, err
	}
	return connector.Patient(c, p.idleTimeout), nil
}

// credentials returns the user and password from the secret. Without a secret, it looks in the same places as the
// mysql client.
func (p *parsedEndpoint) credentials(auth string) (name, password string, err error) {
	if auth != "" {
		return serverKind.Credentials(auth)
	}
	if name = cmp.Or(p.User, p.userSettings["user"]); name == "" {
		if os.Getenv(connector.EgressEnv) != "" {
			return "", "", serverKind.MissingCredentialsError()
		}
		u, err := user.Current()
		if err != nil {
			return "", "", fmt.Errorf("look up the current user: %w", err)
		}
		name = u.Username
	}
	return name, cmp.Or(p.userSettings["password"], os.Getenv("MYSQL_PWD")), nil
}

// tlsConfig returns the TLS configuration, or nil for a connection without TLS.
func (p *parsedEndpoint) tlsConfig(secret trust.Secret) (*tls.Config, error) {
	if p.sslmode == sslDisabled {
		if secret.Certificates() {
			return nil, trust.Unused("remove sslmode=disabled")
		}
		return nil, nil
	}
	cfg := &tls.Config{}
	if name := p.userSettings["ssl-ca"]; name != "" && (p.sslmode == sslVerifyCA || p.sslmode == sslVerifyIdentity) {
		pem, err := os.ReadFile(name)
		if err != nil {
			return nil, connector.Invalid("fix ssl-ca in ~/.my.cnf", "read the CA certificate: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return nil, connector.Invalid("fix ssl-ca in ~/.my.cnf", "%s does not contain a PEM certificate", name)
		}
	}
	return sqldb.ConfigureVerification(secret.Over(cfg), p.Host, p.sslmode == sslVerifyCA, p.sslmode == sslVerifyIdentity), nil
}

// exec runs a statement that returns no rows.
func (c *connection) exec(ctx context.Context, statement string) error {
	_, err := c.Conn.(driver.ExecerContext).ExecContext(ctx, statement, nil)
	return c.log.explain(err)
}

// query runs statement as a prepared statement, because the server then returns exact values, and passes the rows to
// use. After an error, the caller must close the connection. query does not close the rows in that case, because the
// driver would first read all remaining rows.
func (c *connection) query(ctx context.Context, statement string, use func(driver.Rows) error) error {
	s, err := c.Conn.(driver.ConnPrepareContext).PrepareContext(ctx, statement)
	if err != nil {
		return c.log.explain(err)
	}
	rows, err := s.(driver.StmtQueryContext).QueryContext(ctx, nil)
	if err == nil {
		err = use(rows)
	}
	if err == nil {
		err = errors.Join(rows.Close(), s.Close())
	}
	return c.log.explain(err)
}

// eachRow passes each row of a statement to use, which must not retain the values.
func (c *connection) eachRow(ctx context.Context, statement string, use func([]driver.Value) error) error {
	return c.query(ctx, statement, func(rows driver.Rows) error {
		values := make([]driver.Value, len(rows.Columns()))
		for {
			if err := rows.Next(values); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			if err := use(values); err != nil {
				return err
			}
		}
	})
}

// queryStrings returns the values of all rows of a statement with string columns. A null becomes an empty string.
func (c *connection) queryStrings(ctx context.Context, statement string) (out []string, err error) {
	err = c.eachRow(ctx, statement, func(values []driver.Value) error {
		for _, v := range values {
			text, _ := v.([]byte)
			out = append(out, string(text))
		}
		return nil
	})
	return out, err
}

// Transaction isolation levels.
const (
	repeatableRead  = "REPEATABLE READ"
	readUncommitted = "READ UNCOMMITTED"
)

// commit ends the current transaction, if any, whatever the server's completion_type is.
func (c *connection) commit(ctx context.Context) error {
	return c.exec(ctx, "COMMIT AND NO CHAIN NO RELEASE")
}

// begin ends the current transaction, if any, and starts a read-only one.
func (c *connection) begin(ctx context.Context, level string) error {
	// If START TRANSACTION ended the transaction, MySQL would give the new one the old isolation level.
	if err := c.commit(ctx); err != nil {
		return err
	}
	if err := c.exec(ctx, "SET SESSION TRANSACTION ISOLATION LEVEL "+level); err != nil {
		return err
	}
	return c.exec(ctx, "START TRANSACTION READ ONLY")
}
