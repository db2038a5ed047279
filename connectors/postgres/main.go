// Package postgres is the connector for postgres:// URIs.
//
// PostgreSQL itself encodes and decodes the rows as CSV, using COPY. Values therefore stay exact, and the
// connector's memory use does not depend on the size of the table. With follow=true, the connector captures a
// table's changes by logical replication and forwards them as JSON lines.
package postgres

import (
	_ "golang.org/x/crypto/x509roots/fallback" // a slice's file system has no CA bundle

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// Main is the main function of runink-connect-postgres.
func Main() {
	const splitBlocks = 32 << 10 // 256 MiB
	connector.Main(&database{splitBlocks: splitBlocks, snapshotChunk: 8 << 20, limits: sqldb.DefaultLimits()})
}
