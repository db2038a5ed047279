package compile

import (
	"context"

	"github.com/runink/runink/pipeline/sql"
)

type sqlServerKey struct{}

// WithSQLServer returns a context in which a Query is that of a client of the SQL endpoint.
func WithSQLServer(ctx context.Context, server sql.Server) context.Context {
	return context.WithValue(ctx, sqlServerKey{}, server)
}

// Server implements sql.ServedCatalog.
func (x *expansion) Server() sql.Server {
	server, _ := x.s.ctx.Value(sqlServerKey{}).(sql.Server)
	return server
}
