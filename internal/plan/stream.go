package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Stream holds the settings of a streaming plan, which is a plan that has a source with follow=true.
type Stream struct {
	// CheckpointInterval is the interval between checkpoints.
	CheckpointInterval time.Duration `json:"every"`
	// QualityPeriod is the period over which quality rules are evaluated.
	QualityPeriod time.Duration `json:"over"`
	// Scales holds the autoscaling range of each autoscaled step, by step name.
	Scales map[string]Scaling `json:"scales,omitempty"`
	// InferredSources holds the inference results by source name. It is set only in a plan compiled for a run with
	// checkpoints.
	InferredSources map[string]InferredSource `json:"found,omitempty"`
	// DeclarationsDigest covers the schemas that Plan.CodeDigest omits: contract files, and types that Go code imports. It is
	// empty if there are none. Engines do not read it.
	DeclarationsDigest string `json:"declarations_digest,omitempty"`
}

// InferredSource is what the compiler inferred from the data of a streaming source. The next run reuses it instead
// of sampling again, because the data will have changed by then and could give a different result.
type InferredSource struct {
	Arguments string `json:"said"` // the source's arguments
	Format    string `json:"format,omitempty"`
	// Precisions occurs only in stored state. Nothing reads it, but all replicas must encode that state alike.
	Precisions map[string]string `json:"precisions,omitempty"`
	// The remaining fields are set only for a source without a contract.
	Fields             []Field      `json:"fields,omitempty"`
	ReadOptions        *ReadOptions `json:"reading,omitempty"`
	NumericTextColumns []string     `json:"numbers_as_texts,omitempty"`
	// SampledShapes gives SQL queries the types of nested members: the text of a Shape for each column.
	SampledShapes map[string]string `json:"sampled_shapes,omitempty"`
	// NestedColumns lists the JSON columns of a CDC source that are arrays or records in their database.
	NestedColumns []string `json:"nested_columns,omitempty"`
	// DescribedColumns lists the columns that the connector reported, and DeclaredColumns those of them whose type it
	// did not infer from their values. Both require plan version 6.
	DescribedColumns []string `json:"described_columns,omitempty"`
	DeclaredColumns  []string `json:"declared_columns,omitempty"`
}

// Flow holds the streaming settings of a block with unbounded rows: a streaming source or any block downstream of
// one.
type Flow struct {
	// Polled is true if the source is polled for new files or splits. Otherwise the source pushes a feed of lines.
	Polled bool `json:"polled,omitempty"`
	// Changelog is true if each output row either adds a row or retracts an earlier one.
	Changelog bool `json:"changelog,omitempty"`
	// Changes is set for a source that has a row store or is a changelog.
	Changes *Changes `json:"changes,omitempty"`
	// InsertsOnly is set for a source of changes whose updates and deletes must fail the run.
	InsertsOnly *InsertsOnly `json:"inserts_only,omitempty"`
	// EventTime defines the event time of a source. It is nil if no step needs event time.
	EventTime *EventTime `json:"clock,omitempty"`
	// Numbered is true if a sink writes a new, numbered file for each publication.
	Numbered bool `json:"numbered,omitempty"`
	// AtLeastOnce is true if a sink's connector receives rows immediately instead of after their checkpoint commits.
	AtLeastOnce bool `json:"at_least_once,omitempty"`
	// MergesReread is true if a keyed sink keeps its earlier rows after --reread.
	MergesReread bool `json:"merges_reread,omitempty"`
	// A numbered sink collects checkpoints in one file until the file's age reaches RollAfter or its size reaches
	// RollSize bytes.
	RollAfter time.Duration `json:"roll_after,omitempty"`
	RollSize  int64         `json:"roll_size,omitempty"`
}

// Changes describes how a source receives the changes of a table.
type Changes struct {
	Operation string `json:"operation"` // the name of the operation column
	// Keyed is true if the connector may send changes by key, which the engine completes from a row store.
	Keyed bool `json:"keyed,omitempty"`
	// Log identifies a transaction log and the login to it. The sources of a slice that have the same Log share one
	// connector process and one position.
	Log string `json:"log,omitempty"`
}

// InsertsOnly describes why a source must not pass on updates and deletes. It requires plan version 6.
type InsertsOnly struct {
	Operation string `json:"operation"` // the name of the operation column
	Reader    string `json:"reader"`    // a block that would take each change for a new row
}

// StoresRows reports whether the block is a source with a row store.
func (b *Block) StoresRows() bool {
	return b.Flow != nil && b.Flow.Changes != nil && b.Flow.Changes.Keyed
}

// SharedLog returns Changes.Log, or "" if the block cannot share a feed.
func (b *Block) SharedLog() string {
	if !b.StoresRows() {
		return ""
	}
	return b.Flow.Changes.Log
}

// EventTime specifies the event time column. The current event time of a split is the greatest value that has been
// read from that column in the split.
type EventTime struct {
	// Block is the source, or the step in the source's slice that produces the column.
	Block  string `json:"block"`
	Column string `json:"column"`
	// Idle is the idle timeout. If a split has had no unread rows for this long, its event time advances even though
	// no rows arrive. If Idle is 0, only rows advance the event time.
	Idle time.Duration `json:"idle,omitempty"`
	// MaxAhead is how far in the future a row's timestamp may be.
	MaxAhead time.Duration `json:"ahead"`
	// MaxJump is how far a single row may advance the event time of its split, or 0 for no limit. It requires plan
	// version 4.
	MaxJump time.Duration `json:"jump,omitempty"`
}

// The window kinds.
const (
	Tumbling = "tumbling"
	Sliding  = "sliding"
	Session  = "session"
)

// The calendar units that windows can be aligned to.
const (
	Weeks  = "weeks"
	Months = "months"
)

// The lengths that stand for the calendar units in the size of a window. Month is that of the longest months.
const (
	Week  = 7 * 24 * time.Hour
	Month = 31 * 24 * time.Hour
)

// WindowFields returns the columns that the window adds.
func (t *Timed) WindowFields() []Field {
	fields := []Field{{Name: WindowStart, Type: "time"}, {Name: WindowEnd, Type: "time"}}
	if t.Early {
		fields = append(fields, Field{Name: WindowFinal, Type: "bool"})
	}
	return fields
}

// Forever is the TTL of state that never expires.
const Forever = time.Duration(1<<63 - 1)

// The columns that a window adds.
const (
	WindowStart = "window_start"
	WindowEnd   = "window_end"
	WindowFinal = "window_final" // only with early results
)

// Timed is set on a step that keeps state by key and time.
type Timed struct {
	// Times holds the time column of each input. If it is empty, rows use their arrival time.
	Times []Time `json:"times,omitempty"`
	// Lateness is how long after the end of its window a row is still accepted.
	Lateness time.Duration `json:"lateness,omitempty"`

	Window string        `json:"window,omitempty"`
	Size   time.Duration `json:"size,omitempty"`  // window length; for a session window, the gap
	Every  time.Duration `json:"every,omitempty"` // interval between window starts
	Zone   string        `json:"zone,omitempty"`  // time zone whose days the windows are aligned to
	// Calendar is Weeks or Months if windows start on Mondays or on the first days of months.
	Calendar string `json:"calendar,omitempty"`
	// Early is true if an aggregate also emits the results of open windows.
	Early bool `json:"early,omitempty"`

	// Ordered is true if a window step or an as-of join processes its rows in event time order.
	Ordered bool `json:"ordered,omitempty"`
	// History is the number of rows that such a window step keeps for each key.
	History int `json:"history,omitempty"`
	// Operation is the column that marks the deletes on the right side of such a join, if there is one.
	Operation string `json:"operation,omitempty"`

	// TTL is how long a key's state is kept after the key's last row. For a distinct step, it is measured from the
	// key's first row instead.
	TTL time.Duration `json:"ttl,omitempty"`

	// Within holds the lower and upper bounds of an interval join. They apply to the right row's time minus the left
	// row's time.
	Within *[2]time.Duration `json:"within,omitempty"`
	// Latest is true if a join uses the most recent right row for each key.
	Latest bool `json:"latest,omitempty"`

	// Incremental is true if the step keeps its result equal to that of a batch run over the rows so far, by emitting
	// the result's changes at each checkpoint.
	Incremental bool `json:"incremental,omitempty"`
	// AppendOnly is true if no input of an incremental step is a changelog.
	AppendOnly bool `json:"append_only,omitempty"`
	// Derivation is a digest of an incremental step and of all steps that its retractions pass through, followed by
	// their parameters. If any of them changed, a retraction would no longer equal the stored row.
	Derivation string `json:"derivation,omitempty"`

	// AddsWindowColumns is true if a top step adds the start and end of its window as columns.
	AddsWindowColumns bool `json:"adds,omitempty"`
	// GoType is the type of a Go step's state, in the same form as Schema.GoType.
	GoType string `json:"go_type,omitempty"`
	// Reads holds the input column types of each aggregate call, because the call's state depends on those types.
	Reads map[string]string `json:"reads,omitempty"`
}

// Time is the time column of an input.
type Time struct {
	Column string `json:"column"`
	// MaxLag is how far the column may lag behind its stream's watermark. For example, window_start lags behind the
	// watermark.
	MaxLag time.Duration `json:"behind,omitempty"`
}

// IsStreaming reports whether the block's rows are unbounded.
func (b *Block) IsStreaming() bool { return b.Flow != nil }

// IsChangelog reports whether the block emits retractions. A source never does: it marks its deletes in a column.
func (b *Block) IsChangelog() bool { return b.Flow != nil && b.Flow.Changelog && b.Kind != KindSource }

// IsIncremental reports whether the block is a step with Timed.Incremental.
func (b *Block) IsIncremental() bool {
	return b.Step != nil && b.Step.Timed != nil && b.Step.Timed.Incremental
}

// FormatLength formats Size or Every.
func (t *Timed) FormatLength(d time.Duration) string {
	switch {
	case t.Calendar == Months:
		return fmt.Sprintf("%dmo", d/Month)
	case t.Calendar == Weeks && d%Week == 0:
		return fmt.Sprintf("%dw", d/Week)
	}
	return d.String()
}

// ExpiryStep returns the granularity of expiry in an interval join: a row may be dropped up to this much later than
// necessary.
func (t *Timed) ExpiryStep() time.Duration {
	return max((t.Within[1]-t.Within[0])/16, time.Millisecond)
}

// BuffersRows reports whether the step holds rows back until the watermark has passed them. Any other step emits its
// rows immediately, with the watermark of its input.
func (t *Timed) BuffersRows() bool { return t.Window != "" || t.Within != nil || t.Ordered }

// EventTimeColumn returns the column of the given block that serves as a source's event time, or "" if there is none.
func (p *Plan) EventTimeColumn(block string) string {
	for i := 0; i < len(p.Blocks) && p.Stream != nil; i++ {
		if f := p.Blocks[i].Flow; f != nil && f.EventTime != nil && f.EventTime.Block == block {
			return f.EventTime.Column
		}
	}
	return ""
}

// InSameSlice reports whether any slice contains both blocks.
func (p *Plan) InSameSlice(a, b *Block) bool {
	return slices.ContainsFunc(p.Slices, func(s Slice) bool { return slices.Contains(s.Blocks, a.Name) && slices.Contains(s.Blocks, b.Name) })
}

// NumberedURI returns the URI of one file of a numbered sink. The URI includes the stream ID, so that a pipeline
// that starts again without its checkpoints does not overwrite the files that it wrote earlier.
func NumberedURI(uri, stream string, checkpoint uint64) string {
	at := strings.LastIndexAny(uri, "/}") + 1
	if dot := strings.IndexByte(uri[at:], '.'); dot >= 0 {
		at += dot
	} else {
		at = len(uri)
	}
	return fmt.Sprintf("%s-%.6s-%010d%s", uri[:at], stream, checkpoint, uri[at:])
}
