// Command runink-connect-postgres is the connector for postgres:// URIs.
//
// PostgreSQL itself writes and reads the rows as CSV, by COPY. So values stay exact, and the connector's memory
// does not grow with a table. The changes of a followed table come by logical replication, and are passed on as JSON lines.
package main

import (
	_ "golang.org/x/crypto/x509roots/fallback" // a slice has no files with certificate authorities

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

func main() { connector.Main(&database{splitBlocks: 32 << 10, limits: sqldb.Usual()}) } // 256 MiB
