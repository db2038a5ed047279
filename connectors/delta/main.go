// Package delta is the connector for delta:// URIs. It reads Delta Lake tables in a local directory or in
// S3; package lake describes the URIs.
//
// It replays the table's log to find the files of one version, and the engine reads those files. It refuses a table
// with a reader feature that it does not know, and never writes.
// https://github.com/delta-io/delta/blob/master/PROTOCOL.md
package delta

import (
	_ "time/tzdata" // a slice's file system has no time zones

	_ "golang.org/x/crypto/x509roots/fallback" // a slice's file system has no CA bundle

	"github.com/runink/runink/sdk/connector"
)

// Main is the main function of runink-connect-delta.
func Main() { connector.Main(&source{}) }
