// Package mysql is the connector for mysql:// URIs. It supports MySQL and MariaDB.
//
// It is a source only. A single statement reads all rows so that they come from one snapshot, because MySQL cannot
// share a snapshot between connections. With follow=true, the connector captures changes from the binary log, or polls
// the table if the source names a cursor column.
package mysql

import (
	_ "golang.org/x/crypto/x509roots/fallback" // a slice's file system has no CA bundle

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// Main is the main function of runink-connect-mysql.
func Main() { connector.Main(database{limits: sqldb.DefaultLimits()}) }
