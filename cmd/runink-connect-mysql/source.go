package main

import (
	"context"
	"io"
	"strings"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// database is the connector.
type database struct{ limits sqldb.Limits }

var _ connector.Source = database{}

// Splits implements connector.Source. A mistake or a missing right shows here.
func (database) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	p, err := locate(e)
	if err != nil {
		return nil, err
	}
	c, err := p.open(ctx, e.Auth)
	if err == nil {
		defer c.end()
		_, err = c.columns(ctx, p.from())
	}
	return []connector.Split{{Name: p.What(), Size: -1}}, explain(err, "look at %s", p.What())
}

// Read implements connector.Source.
func (d database) Read(ctx context.Context, e connector.Endpoint, s connector.Split, w io.Writer) error {
	p, err := locate(e)
	if err != nil {
		return err
	}
	if s.Version != "" {
		return explain(d.growing(&p, e.Auth).Read(ctx, s, w), "read %s", s.Name)
	}
	statement := p.Query // as it stands, so that its order is kept
	if p.Table != "" {
		statement = "SELECT * FROM " + p.from()
	}
	c, err := p.open(ctx, e.Auth)
	if err == nil {
		defer c.end()
		err = session{c}.CSV(ctx, w, statement)
	}
	return explain(err, "read %s", s.Name)
}

// from returns what to read as a FROM clause has it.
func (p *place) from() string {
	if p.Table == "" {
		return "(" + p.Query + "\n) AS q" // the query may end with a comment
	}
	return quote(tableName(p.Table)...)
}

// quote writes a name as SQL does.
func quote(parts ...string) string {
	for i, s := range parts {
		parts[i] = "`" + strings.ReplaceAll(s, "`", "``") + "`"
	}
	return strings.Join(parts, ".")
}

// open returns a connection in a transaction that can change nothing. The caller ends it.
func (p *place) open(ctx context.Context, auth string) (*connection, error) {
	c, err := connect(ctx, p, auth)
	if err != nil {
		return nil, err
	}
	if err := c.begin(ctx, oneSnapshot); err != nil {
		c.end()
		return nil, err
	}
	return c, nil
}
