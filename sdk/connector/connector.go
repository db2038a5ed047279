// Package connector is what a connector is written with: a program that lets pipelines read from and
// write to another system.
//
// A connector is named runink-connect-SCHEME after the URIs that it takes. Runink starts one for each source
// and sink with such a URI, on a laptop and in a slice of a cluster, and talks to it on its standard input and
// output (package wire). So what a pipeline does not use costs it nothing, credentials stay out of the process
// that runs a pipeline's own steps, and a connector can be a module of its own.
//
// A connector moves bytes and knows no rows: any connector works with any format. Its main function is
//
//	func main() { connector.Main(myConnector{}) }
//
// Connectors write nothing to standard output themselves. What they write to standard error is in the log of
// the run. They connect through Dial, which reaches only what the pipeline and its herd allow.
package connector

import (
	"context"
	"fmt"
	"io"
	"os"
)

// Connector is implemented by every connector. It also implements Source, Sink or both.
type Connector interface {
	// Plan says what an endpoint means, without asking the other system. An error refuses the pipeline.
	Plan(e Endpoint) (Facts, error)
}

// Source is a Connector that reads.
//
// What a split holds must not change between two calls: a part of a run that failed is run again, and
// reads it again. Return a *Error where it did.
type Source interface {
	Connector
	// Splits lists what there is to read, in an order that depends on nothing but the data.
	Splits(ctx context.Context, e Endpoint) ([]Split, error)
	// Read writes the bytes of a split to w.
	Read(ctx context.Context, e Endpoint, s Split, w io.Writer) error
}

// Ranges is a Source whose splits can be read at any place. Formats with an index, such as Parquet, then
// read only what they need.
type Ranges interface {
	Source
	// ReadRange writes length bytes from offset on to w.
	ReadRange(ctx context.Context, e Endpoint, s Split, offset, length int64, w io.Writer) error
}

// Typed is a Source that knows more of its columns than their first values tell.
type Typed interface {
	Source
	// Types returns the columns. A type that the values have to tell is empty. It is called after Splits.
	Types(ctx context.Context, e Endpoint) ([]Column, error)
}

// Resumer is a Source that can leave out what was read before.
type Resumer interface {
	Source
	// Resume is Splits beyond a position, and returns the position behind what it lists. The first one is "".
	Resume(ctx context.Context, e Endpoint, position string) (splits []Split, next string, err error)
}

// Continuer is a Resumer that keeps a note beside its position. A connector implements one of the two.
type Continuer interface {
	Source
	// Continue is Splits beyond a position, and returns the position behind what it lists. The first one is empty.
	Continue(ctx context.Context, e Endpoint, from Position) (splits []Split, next Position, err error)
}

// Position is where a Continuer goes on.
type Position struct {
	At string
	// Note is what else the connector knows of what was read. It is empty after a run by a release that keeps no notes.
	Note string
}

// Sink is a Connector that writes.
type Sink interface {
	Connector
	// Publish makes the output of a run visible, all of it or nothing. It is called when the run can no
	// longer fail, and again until it has returned nil, perhaps by another process: it must find out what was
	// done already, by p.ID.
	Publish(ctx context.Context, e Endpoint, p Publication) error
}

// Follower is a Sink that can begin while the run goes on.
type Follower interface {
	Sink
	// Follow is Publish with parts whose ends may still be missing (Part.Reader, Part.End). Nothing may be visible
	// before Part.End has returned nil for all of them.
	Follow(ctx context.Context, e Endpoint, p Publication) error
}

// Checker is a Sink that can tell early whether the other system would take the rows. Runs then fail at their
// beginning, and not when they cannot be undone any more.
type Checker interface {
	Sink
	// Check changes nothing in the other system.
	Check(ctx context.Context, e Endpoint) error
}

// Releaser is a Streamer for which the other system keeps something, such as a replication slot.
type Releaser interface {
	Streamer
	// Release removes what the source has made for the stream with that Feed.ID. It returns nil if there is nothing.
	Release(ctx context.Context, e Endpoint, stream string) error
}

// Endpoint is a source or sink of a pipeline.
type Endpoint struct {
	Block string `json:"block"` // its name in the pipeline
	Sink  bool   `json:"sink,omitempty"`
	URI   string `json:"uri"` // with the run's parameters; in Plan as the pipeline has it, with ${name}
	// Options are the keys of @source or @sink that are the connector's own. The values of a list are
	// separated by commas. Plan refuses those that it does not know.
	Options map[string]string `json:"options,omitempty"`
	// Columns are those of a sink's rows.
	Columns []Column `json:"columns,omitempty"`
	// Resume: runs in a cluster leave out what earlier ones have read (Resumer).
	Resume bool `json:"resume,omitempty"`
	// Follow: the rows never end. A source has follow=true, and a sink gets one publication after another.
	Follow bool `json:"follow,omitempty"`
	// Auth is the secret that @secret(…, as="auth") names. Without one it is empty, and a connector takes
	// the credentials that the other system's own programs would find in its environment. Package trust reads it.
	Auth string `json:"auth,omitempty"`
	// Usage is empty in Plan, and while the compiler looks at a source.
	Usage Usage `json:"usage,omitzero"`
}

// Column is a column of a source or of a sink's rows. Types are those of docs/pipelines/files.md.
type Column struct {
	Name     string `json:"name"`
	Type     string `json:"type"`
	Nullable bool   `json:"nullable,omitempty"`
	// Layout is how a time is written, as package time has it. Empty: ISO 8601.
	Layout string `json:"layout,omitempty"`
	// Guessed says that the source's column holds more than Type, which only fits its present values.
	Guessed bool `json:"guessed,omitempty"`
}

// Facts are what a connector says of an endpoint.
type Facts struct {
	// Hosts are the addresses that it connects to, as host:port. Nothing else can be reached in a cluster. A host such as
	// *.example.org stands for all names that end so.
	Hosts []string `json:"hosts,omitempty"`
	// Format is how the bytes are written. Empty: as the name of the URI or format= says.
	Format string `json:"format,omitempty"`
	// Once: Publish has one effect, however often it was repeated. Otherwise rows may be there twice after
	// a fault.
	Once bool `json:"once,omitempty"`
	// Refuses: the other system may refuse single rows of a sink, and Publish then leaves them out
	// (Publication.Refuse).
	Refuses bool `json:"refuses,omitempty"`
	// Seldom goes with Refuses: hardly any pipeline has such rows, so one need not say what becomes of them. It fails then.
	Seldom bool `json:"seldom,omitempty"`
	// Options are the endpoint's, with what the connector took from the user's environment: later calls get
	// these, also in a cluster, where that environment is not. They never hold a credential.
	Options map[string]string `json:"options,omitempty"`
	// Files: the URI of a sink may name columns, such as s3://shop/date={day}/orders.csv, and the connector writes what
	// Publication.Files returns.
	Files bool `json:"files,omitempty"`
	// Alone: what Splits lists can be read by the process that listed it only, so no other slice can help.
	Alone bool `json:"alone,omitempty"`
	// Resumes: the connector implements Resumer or Continuer. Main says it.
	Resumes bool `json:"resumes,omitempty"`
	// Streams: the connector implements Streamer. Main says it.
	Streams bool `json:"streams,omitempty"`
	// Releases: the connector implements Releaser. Main says it.
	Releases bool `json:"releases,omitempty"`
	// Operation is set for a followed source whose rows are changes of a table. It names the column that has insert, update or
	// delete. Such a source obeys Endpoint.Usage.
	Operation string `json:"operation,omitempty"`
	// ParsesText: the other system converts the text of a streaming sink's values to the types of its own columns.
	ParsesText bool `json:"parses_text,omitempty"`
	// Namespace and Name are those of the dataset by OpenLineage's naming rules.
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name,omitempty"`
}

// Split is a part of a source that is read by itself.
type Split struct {
	Name string `json:"name"` // for messages: the object, partition or file
	Size int64  `json:"size"` // in bytes; -1 if it is not known
	// Version pins what is read: an ETag, a snapshot, offsets. It is the connector's own.
	Version string `json:"version,omitempty"`
}

// Listing is the answer to Splits, with what the connector can do with them.
type Listing struct {
	Splits []Split `json:"splits"`
	// Ranges: the connector implements Ranges.
	Ranges bool `json:"ranges,omitempty"`
	// Position is that behind the splits, if Resume listed them.
	Position string `json:"position,omitempty"`
	Note     string `json:"note,omitempty"` // of that position
}

// Publication is what a run wrote to a sink.
type Publication struct {
	// ID is the same however often a publication is repeated, and no other one has it.
	ID    string
	Parts []Part // in order
	// Series is set for a run that never ends, and names the sink in its stream. The publications of a series come one at a
	// time with growing Numbers, and only the last one is ever repeated. So a connector needs to remember only the last
	// Number and ID. If it finds a greater Number, or the same one with another ID, the cluster was restored from a backup:
	// that is a permanent error. The process stays between publications, and may keep its connection.
	Series string
	Number uint64
	// Follows says that the same URI has taken publication Number-1 of the series. If the other system does not have that one,
	// it was restored from a backup.
	Follows bool
	// AtLeastOnce says that rows may be written again after a fault, so nothing needs to be remembered of the publication.
	// Many small ones follow each other, and each call of Publish has a new ID.
	AtLeastOnce bool
	// Refuse takes a row that the other system refuses. All other rows are published. However often a publication
	// is repeated, the call of Publish that returns nil has named every row that is left out. Refuse is nil if the
	// pipeline wants all rows or none: then Publish fails and names the row.
	Refuse func(Refused) error
}

// Recurs reports whether more publications follow in this process, so that a connection is worth keeping.
func (p *Publication) Recurs() bool { return p.Series != "" || p.AtLeastOnce }

// Done compares a publication of a series with the last one that the other system has, and reports whether it is that one.
// If the other system is ahead, it returns a permanent error. Lacks tells whether it is behind.
func (p *Publication) Done(number uint64, id string) (bool, error) {
	const hint = "stop other runs of this pipeline; if its state was restored from a backup, remove the rows that would come twice, and run it once with --reread"
	switch {
	case number > p.Number:
		return false, Invalid(hint, "the sink has publication %d of this stream already, and the pipeline is only at %d", number, p.Number)
	case number == p.Number && id != p.ID:
		return false, Invalid(hint, "the sink has another publication %d of this stream already", number)
	}
	return number == p.Number, nil
}

// Lacks reports whether the other system has lost publications that it had taken. last is the number of the last one of the
// series that it has, or 0.
func (p *Publication) Lacks(last uint64) bool { return p.Follows && last+1 < p.Number }

// Refused is a row that the other system does not take.
type Refused struct {
	Part int   `json:"part"` // index in Publication.Parts
	Row  int64 `json:"row"`  // of the part, from 1
	// Column is empty if the whole row is refused.
	Column string `json:"column,omitempty"`
	// Reason quotes nothing of the row: everybody who may see the run reads it. Rows with one reason are counted
	// together.
	Reason string `json:"reason"`
	// Message is what the other system said, and may quote the row.
	Message string `json:"message,omitempty"`
}

// Part is a file of a publication.
type Part struct {
	*os.File
	Rows, Size int64
	// Header is how many bytes at the start every part has, such as the names of CSV's columns.
	Header int64
	// Archive: the part holds several files. Publication.Files returns them.
	Archive bool

	growing *growing // nil: the part is complete
}

// Error is an error with what Runink should do about it.
type Error struct {
	Err error
	// Hint is the next step for the user, a sentence.
	Hint string
	// Field is the key, parameter or part of the URI that is wrong.
	Field string
	// Permanent: it will fail again until somebody changes something. Other errors are tried again.
	Permanent bool
}

// Error implements error.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Invalid returns a permanent error with a hint.
func Invalid(hint, format string, args ...any) *Error {
	return &Error{Err: fmt.Errorf(format, args...), Hint: hint, Permanent: true}
}

// InvalidField is Invalid for a key, a parameter or a part of the URI.
func InvalidField(field, hint, format string, args ...any) *Error {
	err := Invalid(hint, format, args...)
	err.Field = field
	return err
}
