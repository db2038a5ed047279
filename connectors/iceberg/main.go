// Package iceberg reads and writes Apache Iceberg tables. See docs/connectors/iceberg.md, and
// https://iceberg.apache.org/spec/ for the format.
//
// A source lists a snapshot's files and their deleted rows, and the engine reads the files. A sink receives Parquet,
// rewrites it in the table's schema and partitions, and commits each publication as one snapshot.
//
// iceberg-go provides the REST catalog, changes of the metadata, the retention policy, manifests, partition transforms
// and deletion vectors. It never opens a file or a connection itself. No other program may import it, because its
// initialization is slow.
//
// A connector has no disk in a cluster, so rows and keys are processed in chunks that fit in memory.
package iceberg

import "github.com/runink/runink/sdk/connector"

// Main is the main function of runink-connect-iceberg.
func Main() { connector.Main(&tables{}) }
