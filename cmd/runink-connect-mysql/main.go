// Command runink-connect-mysql is the connector for mysql:// URIs, of MySQL and MariaDB.
//
// It is a source only. One statement reads all rows, so they are from one moment: MySQL lets no other connection see
// the same one.
package main

import (
	_ "golang.org/x/crypto/x509roots/fallback" // a slice has no files with certificate authorities

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

func main() { connector.Main(database{limits: sqldb.Usual()}) }
