// Package connector is the SDK for writing connectors. A connector is a program that lets pipelines read from and
// write to an external system.
//
// A connector is named runink-connect-SCHEME, after the URI scheme that it handles. Runink starts one connector
// process for each source and sink with that scheme, both in local runs and in cluster slices. It communicates with
// the process over standard input and output (see package wire). Separate processes have three benefits: a pipeline
// pays nothing for unused connectors, credentials stay out of the process that runs user code, and a connector can
// live in its own module.
//
// A connector transfers bytes, in any format unless it sets Facts.Format. Its main function is
//
//	func main() { connector.Main(myConnector{}) }
//
// A connector must not write to standard output itself. Anything that it writes to standard error appears in the
// run's log. It must open connections with Dial, which can reach only the addresses that the pipeline and its herd
// allow.
package connector

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
)

// Connector is the interface that every connector implements. A connector also implements Source, Sink or both.
type Connector interface {
	// Plan validates and describes an endpoint without contacting the external system. If it returns an error, the
	// pipeline is rejected. For a sink with options, Plan is called again once Endpoint.Columns is known.
	Plan(e Endpoint) (Facts, error)
}

// Source is a Connector that reads.
//
// The content of a split must not change between calls, because a failed part of a run is retried and reads the
// split again. Return an *Error if the content has changed.
type Source interface {
	Connector
	// Splits lists the splits to read. Their order must depend only on the data.
	Splits(ctx context.Context, e Endpoint) ([]Split, error)
	// Read writes the bytes of a split to w.
	Read(ctx context.Context, e Endpoint, s Split, w io.Writer) error
}

// Ranges is a Source that supports random access within a split. This lets indexed formats such as Parquet read only
// the bytes that they need.
type Ranges interface {
	Source
	// ReadRange writes length bytes of the split to w, starting at offset.
	ReadRange(ctx context.Context, e Endpoint, s Split, offset, length int64, w io.Writer) error
}

// Typed is a Source that can report its column types, so that they need not be inferred from the first values.
type Typed interface {
	Source
	// Types returns the columns. A column with an empty Type is inferred from its values. Types is called after
	// Splits.
	Types(ctx context.Context, e Endpoint) ([]Column, error)
}

// Resumer is a Source that supports incremental reads by skipping data that was read before.
type Resumer interface {
	Source
	// Resume is like Splits but lists only the data after position. It also returns the position that follows the
	// listed splits. The initial position is "".
	Resume(ctx context.Context, e Endpoint, position string) (splits []Split, next string, err error)
}

// Continuer is like Resumer but stores extra state (Position.Note) with its position. A connector should implement
// either Resumer or Continuer, not both.
type Continuer interface {
	Source
	// Continue is like Splits but lists only the data after from. It also returns the position that follows the
	// listed splits. The initial position is the zero value.
	Continue(ctx context.Context, e Endpoint, from Position) (splits []Split, next Position, err error)
}

// Position is the point at which a Continuer resumes.
type Position struct {
	At string
	// Note is extra, connector-specific state about the data read so far. It is empty if the previous run used a
	// release that does not store notes.
	Note string
}

// Sink is a Connector that writes.
type Sink interface {
	Connector
	// Publish atomically makes the output of a run visible. It is called only after all other work of the run has
	// succeeded. It is retried, possibly in another process, until it returns nil, so it must use p.ID to detect work
	// that has already been done.
	Publish(ctx context.Context, e Endpoint, p Publication) error
}

// Follower is a Sink that can start writing while the run is still in progress. It is unrelated to follow=true.
type Follower interface {
	Sink
	// Follow is like Publish, but the parts may still be growing (see Part.Reader and Part.End). It must not make
	// anything visible until Part.End has returned nil for every part.
	Follow(ctx context.Context, e Endpoint, p Publication) error
}

// Checker is a Sink that can check in advance whether the external system would accept the rows. If the check fails,
// the run fails at startup. Without the check, the problem would appear only during publishing, when the run can no
// longer be rolled back.
type Checker interface {
	Sink
	// Check must not modify the external system.
	Check(ctx context.Context, e Endpoint) error
}

// Releaser is a Streamer that creates resources in the external system, such as a replication slot, and can remove
// them.
type Releaser interface {
	Streamer
	// Release removes the resources that the source created for the stream with the given Feed.ID. It returns nil if
	// there are none.
	Release(ctx context.Context, e Endpoint, stream string) error
}

// Endpoint is a source or sink of a pipeline.
type Endpoint struct {
	Block string `json:"block"` // name of the block in the pipeline
	Sink  bool   `json:"sink,omitempty"`
	URI   string `json:"uri"` // with parameters substituted, except in Plan, where it may contain ${name}
	// Dir is set only in Plan. It is the directory at which relative paths start, or empty for the working directory.
	Dir string `json:"dir,omitempty"`
	// Options holds the connector-specific arguments of @source or @sink. List values are comma-separated. Plan must
	// reject options that it does not recognize.
	Options map[string]string `json:"options,omitempty"`
	// Columns describes the rows of a sink.
	Columns []Column `json:"columns,omitempty"`
	// Resume is true if runs in a cluster skip what earlier runs have read. See Resumer.
	Resume bool `json:"resume,omitempty"`
	// Follow is true if the rows are unbounded: a source has follow=true, or a sink receives a series of
	// publications.
	Follow bool `json:"follow,omitempty"`
	// Auth is the value of the secret named by @secret(…, as="auth"). Package trust parses the value. If the block
	// has no such secret, Auth is empty, and the connector looks for credentials in the same places as the external
	// system's own client tools.
	Auth string `json:"auth,omitempty"`
	// Usage is empty in Plan and while the compiler is inspecting a source.
	Usage Usage `json:"usage,omitzero"`
	// Range is set only during a run, and only with Facts.TimeRanges.
	Range *TimeRange `json:"range,omitempty"`
	// Params holds the pipeline's parameters that the options of a source name as ${name}. See Facts.BindsParams.
	Params []Param `json:"params,omitempty"`
	// Ownership is set during a run, for a sink with mode=upsert that may have to delete its earlier rows. If it is nil, a
	// replacement or a truncate deletes the rows of all writers.
	Ownership *Ownership `json:"ownership,omitempty"`
	// Replaces is like Publication.Replaces, for a batch run with --reread. A sink that ignores it keeps its earlier rows.
	Replaces bool `json:"replaces,omitempty"`
	// FileOwner is a digest of the pipeline, its parameters and its inputs, for a partitioned batch sink with
	// Facts.Replaces. If it is set, a publication deletes the files of the same FileOwner that it does not write again.
	FileOwner string `json:"file_owner,omitempty"`
}

// Param is a parameter of a pipeline.
type Param struct {
	Name string `json:"name"`
	Type string `json:"type"` // string, int, float, bool, duration or time
	// IsLocal is true for a time without a zone, which Value shows as UTC.
	IsLocal bool `json:"local,omitempty"`
	// Value has the syntax of --param. Outside a run it is the default, or nil if there is none.
	Value *string `json:"value,omitempty"`
}

// TimeRange selects the rows in which a column lies in [From, To). A date, or a timestamp without a zone, counts as UTC.
type TimeRange struct {
	Column string    `json:"column"`
	From   time.Time `json:"from"`
	To     time.Time `json:"to"`
}

// CheckColumns returns an error if a sink's rows lack one of the columns that an option names. It ignores empty names,
// and returns nil while the columns are not known.
func (e Endpoint) CheckColumns(option string, names ...string) error {
	var known []string
	for _, c := range e.Columns {
		known = append(known, c.Name)
	}
	for _, name := range names {
		if name != "" && known != nil && !slices.Contains(known, name) {
			return InvalidField(option, "the sink receives "+strings.Join(known, ", "), "the rows have no column %s, which %s= names", name, option)
		}
	}
	return nil
}

// Column is a column of a source or sink. The types are listed in docs/pipelines/files.md.
type Column struct {
	Name     string `json:"name"`
	Type     string `json:"type"`
	Nullable bool   `json:"nullable,omitempty"`
	// Layout is the format of a timestamp, as defined by package time. Empty means ISO 8601.
	Layout string `json:"layout,omitempty"`
	// Guessed is true if Type was inferred from the column's current values, so future values may not fit it.
	Guessed bool `json:"guessed,omitempty"`
	// Native names the type of a column that may be delivered as a string, but does not compare like one. It is "enum",
	// "array", or PostgreSQL's name for the type, such as "numeric". SQL queries do not order unknown types.
	// For text that is not compared by its bytes, it is NativeCollated or NativeSorted and the name of the collation.
	Native string `json:"native,omitempty"`
	// Declared is the column's full type, as DESCRIBE prints it: for example SMALLINT, UUID or STRUCT(id INTEGER, day
	// DATE)[]. It replaces the Type and Layout of a source's column. It may be empty.
	Declared string `json:"declared,omitempty"`
	// Precision says how finely a captured table stores a number or a time.
	//
	// Deprecated: Runink neither reads nor sets it.
	Precision string `json:"precision,omitempty"`
}

// Values of Column.Precision.
const (
	PrecisionDay     = "day"  // a date
	PrecisionReal    = "real" // a 32-bit float
	PrecisionAny     = "any"  // a 64-bit float, or a type without a limit
	PrecisionUnknown = "unknown"
)

// Prefixes of Column.Native.
const (
	NativeCollated = "collated:" // different texts can be equal
	NativeSorted   = "sorted:"   // only the order differs from that of the bytes
)

// Facts holds the properties and capabilities of an endpoint, as returned by Connector.Plan.
type Facts struct {
	// Hosts lists the addresses that the connector connects to, as host:port. In a cluster, no other address is
	// reachable. A host such as *.example.org matches every name with that suffix.
	Hosts []string `json:"hosts,omitempty"`
	// Audience lets the connector call Token in a cluster. It names the system that verifies the tokens.
	Audience string `json:"audience,omitempty"`
	// Format is the format of the bytes. If it is empty, the file name in the URI or the format= argument determines
	// the format.
	Format string `json:"format,omitempty"`
	// Once is true if Publish is idempotent, so that delivery is exactly-once. Otherwise, rows may be duplicated
	// after a failure.
	Once bool `json:"once,omitempty"`
	// SinkGroup may be set by a GroupSink. It identifies the scope of a transaction, such as a database and a user.
	// Streaming sinks with the same scheme, SinkGroup and secret are published together.
	SinkGroup string `json:"sink_group,omitempty"`
	// Refuses is true if the external system may reject individual rows of a sink, which Publish then skips. See
	// Publication.Refuse.
	Refuses bool `json:"refuses,omitempty"`
	// Seldom applies only if Refuses is true. It means that rejected rows are rare, so a pipeline compiles even if it
	// does not handle them. Such a pipeline fails at run time if a row is rejected.
	Seldom bool `json:"seldom,omitempty"`
	// Options holds the endpoint's options, plus any settings that the connector took from the user's environment.
	// Later calls receive these options, including calls in a cluster, where the user's environment is unavailable.
	// Options must never contain credentials.
	Options map[string]string `json:"options,omitempty"`
	// Files is true if a sink's URI may reference columns, as in s3://shop/date={day}/orders.csv. The connector then
	// writes the files that Publication.Files returns.
	Files bool `json:"files,omitempty"`
	// Replaces is true if a batch sink writes files that take the place of earlier ones. See Endpoint.FileOwner.
	Replaces bool `json:"replaces,omitempty"`
	// Staging is set by a Stager for a sink that it can stage. It is ignored if Refuses is true.
	Staging *Staging `json:"staging,omitempty"`
	// Gathers is true if each publication of a streaming sink is costly. Several checkpoints are then published
	// together, as every= and size= specify. Their files are concatenated in one part, whatever the format.
	Gathers bool `json:"gathers,omitempty"`
	// Alone restricts the source to a single reader. Set it if the splits can be read only by the process that listed
	// them, and therefore cannot be shared among slices.
	Alone bool `json:"alone,omitempty"`
	// Resumes is true if the connector implements Resumer or Continuer. Main sets it automatically.
	Resumes bool `json:"resumes,omitempty"`
	// Tabular is true for a source whose connector implements Tabular. Main sets it automatically.
	Tabular bool `json:"tabular,omitempty"`
	// Streams is true if the connector implements Streamer. Main sets it automatically.
	Streams bool `json:"streams,omitempty"`
	// Releases is true if the connector implements Releaser. Main sets it automatically.
	Releases bool `json:"releases,omitempty"`
	// Operation is set for a change data capture source. It names the column whose value is insert, update or
	// delete. Such a source must honour Endpoint.Usage.
	Operation string `json:"operation,omitempty"`
	// Keyed is true if a source with Operation sends Piece.Changes. The engine then gives it a row store.
	Keyed bool `json:"keyed,omitempty"`
	// Log identifies the transaction log that a Keyed source reads, for example by server and database. Sources with
	// the same Log, Login and secret are served by one call of Stream (see Feed.Tables), so that no checkpoint divides
	// a transaction. A log is a single split, unless SourceSplit names its splits. If Log is empty, the source has a
	// feed of its own.
	Log string `json:"log,omitempty"`
	// Login holds the settings that must be equal for sources to share a connection, such as the user and the TLS
	// mode. It must not contain a password.
	Login string `json:"login,omitempty"`
	// Truncates is true if a sink with operation= deletes all its rows when it receives the operation truncate. The
	// other columns of that row are null.
	Truncates bool `json:"truncates,omitempty"`
	// ParsesText is true if the external system converts the text values of a sink to its own column
	// types.
	ParsesText bool `json:"parses_text,omitempty"`
	// TimeRanges is true if the connector uses Endpoint.Range. A source may then omit the rows outside it. A sink accepts
	// mode=overwrite and time=, with which each publication replaces exactly the rows inside it.
	TimeRanges bool `json:"time_ranges,omitempty"`
	// BindsParams is true if this source cannot run without Endpoint.Params.
	BindsParams bool `json:"binds_params,omitempty"`
	// Namespace and Name identify the dataset according to the OpenLineage naming conventions.
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name,omitempty"`
}

// Split is a part of a source that can be read independently.
type Split struct {
	Name string `json:"name"` // the object, partition or file; used in messages
	Size int64  `json:"size"` // in bytes, or -1 if unknown
	// Version pins the data to read, for example with an ETag, a snapshot or offsets. Only the connector interprets
	// it.
	Version string `json:"version,omitempty"`
	// File is set only by a Tabular.
	File *DataFile `json:"file,omitempty"`
	// Estimate is the approximate number of bytes of a split whose Size is unknown, or 0. A cluster divides a run into
	// tasks only if its sources are large.
	Estimate int64 `json:"estimate,omitempty"`
	// Readers is set if other processes can read the split, and get the same bytes each time, for as long as the
	// process that listed it runs. It is the number of the source's splits that may be read at the same time. If it is
	// 0 and the connector does not implement Ranges, the process that listed the splits reads all of them.
	Readers int `json:"readers,omitempty"`
}

// Listing is the response to a Splits request. It also describes how the connector can read the splits.
type Listing struct {
	Splits []Split `json:"splits"`
	// Ranges is true if the connector implements Ranges.
	Ranges bool `json:"ranges,omitempty"`
	// Position is the position after the splits, if they were listed by Resume or Continue.
	Position string `json:"position,omitempty"`
	Note     string `json:"note,omitempty"` // the note stored with Position
	// Table is set if the connector implements Tabular.
	Table *TableSchema `json:"table,omitempty"`
}

// Publication is the data that a run wrote to a sink.
type Publication struct {
	// ID uniquely identifies the publication and stays the same across retries.
	ID    string
	Parts []Part // in order
	// Series is set for a streaming run and identifies the sink within its stream. The publications of a series
	// arrive one at a time with increasing Numbers. Only the latest publication is ever retried, so a connector
	// needs to store only the last Number and ID.
	//
	// If the stored Number is greater than this Number, or is equal but has a different ID, the cluster has been
	// restored from a backup. This is a permanent error.
	//
	// The process stays alive between publications and may keep its connection open.
	Series string
	Number uint64
	// Follows is true if publication Number-1 of the series was delivered to the same URI. If Follows is true but the
	// external system does not have that publication, the system has been restored from a backup.
	Follows bool
	// AtLeastOnce is true if rows may be written again after a failure, so the connector need not record the
	// publication. Many small publications arrive in succession, and each call to Publish has a new ID.
	AtLeastOnce bool
	// Replaces is true for the first publication to a sink with mode=upsert after --reread. In the same commit, the sink
	// must delete the keys that the publication does not have, within Endpoint.Ownership. The publication may have no rows.
	Replaces bool
	// Refuse reports a row that the external system rejected. All other rows are published. The successful call to
	// Publish must report every skipped row, including rows that an earlier attempt skipped.
	//
	// Refuse is nil if the sink is all-or-nothing. If a row is then rejected, Publish must fail with an error that
	// identifies the row.
	Refuse func(Refused) error
}

// Recurs reports whether this process will receive more publications, in which case it is worth keeping a connection
// open.
func (p *Publication) Recurs() bool { return p.Series != "" || p.AtLeastOnce }

// Done reports whether p has already been published. number and id identify the series' last publication in the
// external system. Done returns a permanent error if the external system has a later publication than p, or a
// different one with the same number. Use Lacks to check whether earlier publications are missing.
func (p *Publication) Done(number uint64, id string) (bool, error) {
	const hint = "stop any other runs of this pipeline; if its state was restored from a backup, remove the rows that would be duplicated and run it once with --reread"
	switch {
	case number > p.Number:
		return false, Invalid(hint, "the sink already has publication %d of this stream, but the pipeline is only at %d", number, p.Number)
	case number == p.Number && id != p.ID:
		return false, Invalid(hint, "the sink already has a different publication %d of this stream", number)
	}
	return number == p.Number, nil
}

// Lacks reports whether there is a gap before p, which means that the external system has lost publications that it
// had accepted. last is the number of the series' last publication in the external system, or 0 if there is none.
func (p *Publication) Lacks(last uint64) bool { return p.Follows && last+1 < p.Number }

// Refused describes a row that the external system rejected.
type Refused struct {
	Part int   `json:"part"` // index in Publication.Parts
	Row  int64 `json:"row"`  // row number within the part, starting at 1
	// Column is the offending column. It is empty if the row as a whole was rejected.
	Column string `json:"column,omitempty"`
	// Reason must not quote the row, because it is visible to everyone who can view the run. Rows with the same
	// reason are counted together.
	Reason string `json:"reason"`
	// Message is the external system's error message. It may quote the row.
	Message string `json:"message,omitempty"`
}

// Part is one file of a publication.
type Part struct {
	*os.File
	Rows, Size int64
	// Header is the length in bytes of the header that every part starts with, such as a CSV header line.
	Header int64
	// Archive is true if the part contains several files. Publication.Files returns them.
	Archive bool

	pending *pendingEnd // nil if the part is complete
}

// Error is an error with information on how Runink should handle and report it.
type Error struct {
	Err error
	// Hint is a sentence that tells the user what to do next.
	Hint string
	// Field is the key, parameter or URI component that is invalid.
	Field string
	// Permanent is true if the operation will keep failing until a user intervenes. Other errors are retried.
	Permanent bool
	// Stale is true if the listed splits can no longer be read. The run must start again with a new listing.
	Stale bool
	// Lost is true if Stager.Commit can never succeed, because staged data is gone. Such an error is also Permanent. A
	// cluster fails the run instead of waiting for a user to intervene.
	Lost bool
}

// Error implements error.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// IsLost reports whether err is an Error with Lost.
func IsLost(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Lost
}

// Invalid returns a permanent error with a hint.
func Invalid(hint, format string, args ...any) *Error {
	return &Error{Err: fmt.Errorf(format, args...), Hint: hint, Permanent: true}
}

// InvalidField is like Invalid but also names the offending key, parameter or URI component.
func InvalidField(field, hint, format string, args ...any) *Error {
	err := Invalid(hint, format, args...)
	err.Field = field
	return err
}
