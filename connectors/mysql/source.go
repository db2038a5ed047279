package mysql

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// database implements the connector.
type database struct {
	limits  sqldb.Limits
	timeout time.Duration // replaces defaultTimeout in tests
}

var _ connector.Source = database{}

// Splits implements connector.Source. There is always a single split. Splits also runs the query without fetching
// rows, so that invalid SQL or a missing privilege is reported before reading starts.
func (database) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	split := connector.Split{Name: p.SourceName(), Size: -1}
	c, err := p.open(ctx, e.Auth)
	if err != nil {
		return nil, explain(err, "inspect %s", split.Name)
	}
	defer c.disconnect()
	columns, err := c.columns(ctx, p.fromClause())
	if err != nil {
		return nil, explain(err, "inspect %s", split.Name)
	}
	if split.Estimate, err = c.estimateBytes(ctx, &p, len(columns)); err != nil { // For example, a view needs SHOW VIEW.
		fmt.Fprintf(os.Stderr, "cannot estimate the size of %s, so a cluster assumes that it is small: %v\n", split.Name, err)
	}
	return []connector.Split{split}, nil
}

// Read implements connector.Source.
func (d database) Read(ctx context.Context, e connector.Endpoint, s connector.Split, w io.Writer) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	if p.captures {
		return explain(p.writeSample(ctx, e.Auth, w), "read %s", s.Name)
	}
	if s.Version != "" {
		return explain(d.incrementalReader(&p, e.Auth).Read(ctx, s, w), "read %s", s.Name)
	}
	statement := p.Query // unmodified, to preserve its row order
	if p.Table != "" {
		statement = "SELECT * FROM " + p.fromClause()
	}
	c, err := p.open(ctx, e.Auth)
	if err == nil {
		defer c.disconnect()
		err = session{c}.CSV(ctx, w, statement)
	}
	return explain(err, "read %s", s.Name)
}

// fromClause returns the table or query as written in a FROM clause.
func (p *parsedEndpoint) fromClause() string {
	if p.Table == "" {
		return "(" + p.Query + "\n) AS q" // the query may end with a comment
	}
	return quote(splitTableName(p.Table)...)
}

// quote quotes an SQL identifier, which may have several parts.
func quote(parts ...string) string {
	for i, s := range parts {
		parts[i] = "`" + strings.ReplaceAll(s, "`", "``") + "`"
	}
	return strings.Join(parts, ".")
}

// open returns a connection with an open read-only transaction. The caller must call disconnect.
func (p *parsedEndpoint) open(ctx context.Context, auth string) (*connection, error) {
	c, err := connect(ctx, p, auth)
	if err != nil {
		return nil, err
	}
	if err := c.begin(ctx, repeatableRead); err != nil {
		c.disconnect()
		return nil, err
	}
	return c, nil
}
