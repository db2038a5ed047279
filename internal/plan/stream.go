package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Stream is set in a plan that has a source with follow=true.
type Stream struct {
	// Every is the time between two checkpoints.
	Every time.Duration `json:"every"`
	// Over is the period that quality rules judge.
	Over time.Duration `json:"over"`
	// Scales are by step.
	Scales map[string]Scaling `json:"scales,omitempty"`
	// Found is by source. Only a plan that was compiled for a run with checkpoints has it.
	Found map[string]Found `json:"found,omitempty"`
}

// Found is what the compiler has taken from the data of a followed source. The next run takes it over, because the data is
// another by then.
type Found struct {
	Said   string `json:"said"` // the arguments of the source
	Format string `json:"format,omitempty"`
	// The others are set for a source without a contract.
	Fields         []Field  `json:"fields,omitempty"`
	Reading        *Reading `json:"reading,omitempty"`
	NumbersAsTexts []string `json:"numbers_as_texts,omitempty"`
}

// Flow is set on a block whose rows never end: a followed source, and everything that reads it.
type Flow struct {
	// Polled says that a source is asked again and again for new files or splits. Otherwise it sends a feed of lines.
	Polled bool `json:"polled,omitempty"`
	// Clock is the event time of a source, nil if no step asks for one.
	Clock *EventTime `json:"clock,omitempty"`
	// Numbered says that a sink writes a new file for each publication.
	Numbered bool `json:"numbered,omitempty"`
	// AtLeastOnce says that a sink's connector gets rows at once, and not after their checkpoint.
	AtLeastOnce bool `json:"at_least_once,omitempty"`
	// A numbered sink gathers checkpoints into one file until it is RollAfter old or has RollSize bytes.
	RollAfter time.Duration `json:"roll_after,omitempty"`
	RollSize  int64         `json:"roll_size,omitempty"`
}

// EventTime names the column whose greatest value is the time of a split.
type EventTime struct {
	// Block is the source, or a step of its slice that makes the column.
	Block  string `json:"block"`
	Column string `json:"column"`
	// Idle is how long a split must be at its end before time passes without rows. With 0, time passes only by rows.
	Idle time.Duration `json:"idle,omitempty"`
	// Ahead is how far in the future a row may be.
	Ahead time.Duration `json:"ahead"`
	// Jump is how far one row may move the time of its split; 0: any distance. It needs version 4.
	Jump time.Duration `json:"jump,omitempty"`
}

// Kinds of windows.
const (
	Tumbling = "tumbling"
	Sliding  = "sliding"
	Session  = "session"
)

// WindowFields returns the columns that a window adds.
func WindowFields() []Field {
	return []Field{{Name: WindowStart, Type: "time"}, {Name: WindowEnd, Type: "time"}}
}

// Forever is the TTL of state that never expires.
const Forever = time.Duration(1<<63 - 1)

// The columns that a window adds.
const (
	WindowStart = "window_start"
	WindowEnd   = "window_end"
)

// Timed is set on a step that keeps state by key and time.
type Timed struct {
	// Times has the time column of each input. Without them, the time of a row is that of its arrival.
	Times []Time `json:"times,omitempty"`
	// Lateness is how long after the end of its window a row still counts.
	Lateness time.Duration `json:"lateness,omitempty"`

	Window string        `json:"window,omitempty"`
	Size   time.Duration `json:"size,omitempty"`  // of a session: the gap
	Every  time.Duration `json:"every,omitempty"` // between the starts of two windows
	Zone   string        `json:"zone,omitempty"`  // whose days the windows align to

	// TTL is how long the state of a key stays after its last row; for distinct, after its first.
	TTL time.Duration `json:"ttl,omitempty"`

	// Within has the least and the greatest time of a join's right row minus that of the left one.
	Within *[2]time.Duration `json:"within,omitempty"`
	// Latest says that a join takes the last right row of each key.
	Latest bool `json:"latest,omitempty"`

	// Adds says that top adds the start and the end of its window to the columns.
	Adds bool `json:"adds,omitempty"`
	// GoType is that of the state of a Go step, as in Schema.
	GoType string `json:"go_type,omitempty"`
	// Reads has the types of the columns that each call of an aggregate reads. Its state depends on them.
	Reads map[string]string `json:"reads,omitempty"`
}

// Time is the time column of an input.
type Time struct {
	Column string `json:"column"`
	// Behind is how far the column may be behind the watermark of its stream, as the start of a window is.
	Behind time.Duration `json:"behind,omitempty"`
}

// Endless reports whether the rows of a block never end.
func (b *Block) Endless() bool { return b.Flow != nil }

// ExpiryStep is how much later than it could an interval join may drop a row.
func (t *Timed) ExpiryStep() time.Duration {
	return max((t.Within[1]-t.Within[0])/16, time.Millisecond)
}

// Holds reports whether the step keeps rows back until their time has passed. Otherwise they leave with their input's watermark.
func (t *Timed) Holds() bool { return t.Window != "" || t.Within != nil }

// ClockOf returns the column of a block that is the event time of a source, or "".
func (p *Plan) ClockOf(block string) string {
	for i := 0; i < len(p.Blocks) && p.Stream != nil; i++ {
		if f := p.Blocks[i].Flow; f != nil && f.Clock != nil && f.Clock.Block == block {
			return f.Clock.Column
		}
	}
	return ""
}

// Together reports whether some slice has both blocks.
func (p *Plan) Together(a, b *Block) bool {
	return slices.ContainsFunc(p.Slices, func(s Slice) bool { return slices.Contains(s.Blocks, a.Name) && slices.Contains(s.Blocks, b.Name) })
}

// NumberedURI returns the URI of one file of a numbered sink. The stream's id keeps the files of a fresh start apart from
// earlier ones.
func NumberedURI(uri, stream string, checkpoint uint64) string {
	at := strings.LastIndexAny(uri, "/}") + 1
	if dot := strings.IndexByte(uri[at:], '.'); dot >= 0 {
		at += dot
	} else {
		at = len(uri)
	}
	return fmt.Sprintf("%s-%.6s-%010d%s", uri[:at], stream, checkpoint, uri[at:])
}
