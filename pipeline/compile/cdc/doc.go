// Package cdc checks how a pipeline uses its change data capture (CDC) sources, and tells their connectors what the
// pipeline needs from them. It also decides which steps are incremental, and adds the steps that begin and end a
// changelog.
//
// A path that would mistake an update or a delete for a new row gets an error, or a warning if released pipelines may
// rely on it. If a table replica could miss a change, either the compiler warns of the risk, or the run fails. The
// package never connects to a database.
package cdc
