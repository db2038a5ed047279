package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// connection is one to a server, used through the driver itself: package sql would copy each value, and take a
// connection that broke for one that can be replaced.
type connection struct {
	driver.Conn
	log *lastLine
}

// end closes the connection. An error changes nothing: the server notices that the connection has ended.
func (c *connection) end() { _ = c.Close() }

// connect returns a connection for an endpoint. The caller ends it.
func connect(ctx context.Context, p *place, auth string) (*connection, error) {
	log := &lastLine{}
	cfg := mysql.NewConfig()
	cfg.Net, cfg.Addr, cfg.DBName, cfg.DialFunc = "tcp", p.Address(), p.Database, connector.Dial
	cfg.Logger = log
	// Times are in UTC. A pipeline may take a while for the rows that it has: by default the server ends a connection
	// that takes nothing for a minute.
	cfg.Params = map[string]string{"time_zone": "'+00:00'", "net_write_timeout": "604800"}
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, err
	}
	if cfg.User, cfg.Passwd, err = p.credentials(secret.Credentials); err != nil {
		return nil, err
	}
	if cfg.TLS, err = p.tls(secret); err != nil {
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
	return &connection{c, log}, nil
}

// credentials are those of a secret, or else those that mysql would use.
func (p *place) credentials(auth string) (name, password string, err error) {
	if auth != "" {
		return system.Credentials(auth)
	}
	if name = cmp.Or(p.User, p.own["user"]); name == "" {
		if os.Getenv(connector.EgressEnv) != "" {
			return "", "", system.NoCredentials()
		}
		u, err := user.Current()
		if err != nil {
			return "", "", fmt.Errorf("find out who you are: %w", err)
		}
		name = u.Username
	}
	return name, cmp.Or(p.own["password"], os.Getenv("MYSQL_PWD")), nil
}

// tls returns how the server is verified, nil for a connection without TLS.
func (p *place) tls(secret trust.Secret) (*tls.Config, error) {
	if p.sslmode == sslDisabled {
		if secret.Certificates() {
			return nil, trust.Unused("remove sslmode=disabled")
		}
		return nil, nil
	}
	cfg := &tls.Config{}
	if name := p.own["ssl-ca"]; name != "" && (p.sslmode == sslVerifyCA || p.sslmode == sslVerifyIdentity) {
		pem, err := os.ReadFile(name)
		if err != nil {
			return nil, connector.Invalid("correct ssl-ca in ~/.my.cnf", "read the certificate authority: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return nil, connector.Invalid("correct ssl-ca in ~/.my.cnf", "%s has no certificate in PEM", name)
		}
	}
	return sqldb.Secured(secret.Over(cfg), p.Host, p.sslmode == sslVerifyCA, p.sslmode == sslVerifyIdentity), nil
}

// exec runs a statement without rows.
func (c *connection) exec(ctx context.Context, statement string) error {
	_, err := c.Conn.(driver.ExecerContext).ExecContext(ctx, statement, nil)
	return c.log.explain(err)
}

// query runs a statement as a prepared one, whose rows come with exact values. After an error the caller ends the
// connection: to close the rows would read all that are left.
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

// texts returns the values of all rows of a statement, whose columns are texts. A null is empty.
func (c *connection) texts(ctx context.Context, statement string) (out []string, err error) {
	err = c.query(ctx, statement, func(rows driver.Rows) error {
		values := make([]driver.Value, len(rows.Columns()))
		for {
			if err := rows.Next(values); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			for _, v := range values {
				text, _ := v.([]byte)
				out = append(out, string(text))
			}
		}
	})
	return out, err
}

// Levels of isolation.
const (
	oneSnapshot = "REPEATABLE READ"
	uncommitted = "READ UNCOMMITTED"
)

// begin ends the transaction, if there is one, and begins one that can change nothing.
func (c *connection) begin(ctx context.Context, level string) error {
	if err := c.exec(ctx, "SET SESSION TRANSACTION ISOLATION LEVEL "+level); err != nil {
		return err
	}
	return c.exec(ctx, "START TRANSACTION READ ONLY")
}
