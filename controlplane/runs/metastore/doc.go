// Package metastore keeps the managed tables of each herd in Barn. It owns these keys:
//
//	/table/<herd>/<name>                  Table
//	/tableversion/<herd>/<name>/<number>  Version
//	/tablepin/<herd>/<name>/<run>         the versions that a run reads
//	/tableorigin/<herd>/<name>            the columns of other tables from which the rows derive
//	/tableexternal/<herd>/<name>          the dataset behind an external table
//
// The rows are in Parquet files, which are blobs of the artifact store. A version lists only the files that it adds to its parent,
// so the cost of a commit does not depend on the size of the table. Small files are merged later (compaction.go).
//
// It guarantees the following:
//   - The entry that commits a run advances all of the run's tables, or fails.
//   - A table references its own files, so deleting a run deletes no rows.
//   - The files of a version do not change and do not expire while an unfinished run has pinned it.
//   - The entry that gives a column a PII mark also gives it to the columns that derive from it, in all tables (origins.go).
//
// Functions that take a barn.Tx are for command handlers. The package never reads a blob.
package metastore
