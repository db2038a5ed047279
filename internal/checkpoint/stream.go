package checkpoint

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
)

// Stream is all that is committed of a pipeline. Its runs go on from it, one after another.
type Stream struct {
	// ID is new for each fresh start. Connectors name slots, ledger rows and files after it.
	ID   string    `json:"id"`
	N    uint64    `json:"n"`
	Time time.Time `json:"time,omitzero"` // of checkpoint N

	Slices  []Saved               `json:"slices,omitempty"`
	States  map[string]plan.State `json:"states,omitempty"` // by block
	Outputs map[string]*Output    `json:"outputs,omitempty"`
	Counts  map[string]Count      `json:"counts,omitempty"` // by block, over all runs
	// Over says that N is the last checkpoint of its run.
	Over bool `json:"over,omitempty"`
}

// Output is the committed rows of a sink or a dead letter.
type Output struct {
	Rule
	// Open are the parts of the next publication, of which the first was committed at Opened.
	Open   []Part    `json:"open,omitempty"`
	Opened time.Time `json:"opened,omitzero"`
	// Queue is what its sink does not have yet, and Numbered the number of the last publication in it or before.
	Queue    []Publication `json:"queue,omitempty"`
	Numbered uint64        `json:"numbered,omitempty"`
	// Rows and Bytes are those that its sink has.
	Rows  int64 `json:"rows,omitempty"`
	Bytes int64 `json:"bytes,omitempty"`
}

// Rule says what becomes of the parts of an output.
type Rule struct {
	// Rows that were written for one URI and some columns cannot go to others.
	URI     string `json:"uri"`
	Columns string `json:"columns,omitempty"`
	// Header says that all rows go to one file, whose first line names the columns.
	Header    bool          `json:"header,omitempty"`
	RollAfter time.Duration `json:"roll_after,omitempty"`
	RollSize  int64         `json:"roll_size,omitempty"`
}

// Layout is what a version of a pipeline keeps in its stream.
type Layout struct {
	States  map[string]plan.State `json:"states,omitempty"`
	Outputs map[string]Rule       `json:"outputs,omitempty"`
}

// LayoutOf returns that of a plan. expand replaces the parameters in a text.
func LayoutOf(p *plan.Plan, expand func(string) (string, error)) (l Layout, err error) {
	l = Layout{States: map[string]plan.State{}, Outputs: map[string]Rule{}}
	for i := 0; i < len(p.Blocks) && err == nil; i++ {
		b := &p.Blocks[i]
		if s := p.StateOf(b); s != nil && b.Endless() {
			s.Shape, err = expand(s.Shape)
			l.States[b.Name] = *s
		}
		if !b.Kind.Output() {
			continue
		}
		var r Rule
		if r.URI, err = expand(b.URI); len(b.In) > 0 { // A sink reads a column in both of its forms.
			r.Columns = plan.Typed(DeclaredFields(b, p.Schemas[b.In[0]].Fields), nil)
		}
		if b.Flow != nil {
			r.RollAfter, r.RollSize, r.Header = b.Flow.RollAfter, b.Flow.RollSize, b.Format == "csv" && b.Outside == nil && !b.Flow.Numbered
		}
		l.Outputs[b.Name] = r
	}
	return l, err
}

// Bounds of an output.
const (
	mostOpen = 256 // parts of one publication
	// MostQueued is how many publications may wait. Then no checkpoint is taken, so sources soon pause.
	MostQueued = 16
)

// NewID returns the id of a fresh stream. It has lower-case letters and digits.
func NewID() string { return strings.ToLower(rand.Text()[:16]) }

// Start returns what the slices of the next attempt begin with.
func (s *Stream) Start(dropped []string) Start {
	return Start{ID: s.ID, N: s.N, Slices: s.Slices, Dropped: dropped}
}

// Adopt makes the stream that of another version of its pipeline. It is called before the first Commit of each run.
func (s *Stream) Adopt(l Layout, dropped []string) {
	outputs := map[string]*Output{}
	for name, rule := range l.Outputs {
		o := s.Outputs[name]
		if o == nil {
			o = &Output{}
		}
		if slices.Contains(dropped, name) || o.URI != rule.URI {
			o = &Output{Numbered: o.Numbered}
		}
		o.Rule, outputs[name] = rule, o
	}
	s.Outputs, s.Over = outputs, false
}

// Commit makes the reports of all slices the next checkpoint.
func (s *Stream) Commit(now time.Time, states map[string]plan.State, reports []Report) error {
	for _, r := range reports {
		if r.N != s.N+1 {
			return fmt.Errorf("slice %s reports checkpoint %d, and the next one is %d", r.Slice, r.N, s.N+1)
		}
		if i := slices.IndexFunc(r.Parts, func(p Part) bool { return s.Outputs[p.Block] == nil }); i >= 0 {
			return fmt.Errorf("slice %s reports a part of %q, which is no output", r.Slice, r.Parts[i].Block)
		}
	}
	s.N, s.Time, s.States, s.Slices, s.Over = s.N+1, now, states, nil, true
	for _, r := range reports {
		if s.Over = s.Over && r.Quiet; len(r.Blocks) > 0 {
			s.Slices = append(s.Slices, r.Saved)
		}
		for _, p := range r.Parts {
			s.Outputs[p.Block].add(now, p)
		}
		for block, c := range r.Counts {
			s.count(block, c)
		}
	}
	for _, o := range s.Outputs {
		if s.Over || o.due(now) {
			o.close(s.N)
		}
	}
	return nil
}

func (s *Stream) count(block string, c Count) {
	if s.Counts == nil {
		s.Counts = map[string]Count{}
	}
	s.Counts[block] = s.Counts[block].Plus(c)
}

func (o *Output) add(now time.Time, p Part) {
	if len(o.Open) == 0 {
		o.Opened = now
	}
	o.Open = append(o.Open, p)
}

// due reports whether the open parts are to become a publication.
func (o *Output) due(now time.Time) bool {
	size := int64(0)
	for _, p := range o.Open {
		size += p.Size
	}
	old, large := o.RollAfter > 0 && now.Sub(o.Opened) >= o.RollAfter, o.RollSize > 0 && size >= o.RollSize
	return len(o.Open) > 0 && (o.RollAfter == 0 && o.RollSize == 0 || old || large || len(o.Open) >= mostOpen)
}

func (o *Output) close(checkpoint uint64) {
	if len(o.Open) == 0 {
		return
	}
	o.Numbered++
	o.Queue, o.Open, o.Opened = append(o.Queue, Publication{Number: o.Numbered, Checkpoint: checkpoint, Parts: o.Open}), nil, time.Time{}
}

// Published takes a publication out of its queue. It does nothing if that has happened already.
func (s *Stream) Published(now time.Time, r Receipt) error {
	o := s.Outputs[r.Block]
	if o == nil || len(o.Queue) == 0 || o.Queue[0].Number != r.Number {
		return nil
	}
	if r.Letters != nil {
		letters := s.Outputs[r.Letters.Block]
		if letters == nil {
			return fmt.Errorf("sink %s has refused rows for %q, which is no output", r.Block, r.Letters.Block)
		}
		letters.add(now, *r.Letters)
		letters.close(s.N)
		s.count(r.Letters.Block, Count{In: r.Letters.Rows, Out: r.Letters.Rows, Bytes: r.Letters.Size})
	}
	for _, p := range o.Queue[0].Parts {
		if o.Bytes > 0 {
			o.Bytes -= p.Header
		}
		o.Rows, o.Bytes = o.Rows+p.Rows, o.Bytes+p.Size
	}
	o.Rows, o.Queue = o.Rows+r.Refused.Out, o.Queue[1:]
	s.count(r.Block, r.Refused)
	return nil
}

// Unpublished returns the rows that the sink does not have yet.
func (o *Output) Unpublished() (rows int64) {
	for _, p := range o.parts() {
		rows += p.Rows
	}
	return rows
}

func (o *Output) parts() []Part {
	all := slices.Clone(o.Open)
	for _, p := range o.Queue {
		all = append(all, p.Parts...)
	}
	return all
}

// Rewrite calls change with each part that waits, and then takes out those without rows. It must not change a part that is
// offered: the sink may have some of that publication, and knows its rows by their digests and places.
func (o *Output) Rewrite(change func(p *Part, offered bool)) {
	each := func(parts []Part, offered bool) []Part {
		for i := range parts {
			change(&parts[i], offered)
		}
		return slices.DeleteFunc(parts, func(p Part) bool { return p.Rows == 0 && !offered })
	}
	queue := o.Queue
	o.Queue, o.Numbered = nil, o.Numbered-uint64(len(queue))
	for i, p := range queue {
		if p.Parts = each(p.Parts, i == 0); len(p.Parts) > 0 {
			o.Numbered++
			p.Number = o.Numbered
			o.Queue = append(o.Queue, p)
		}
	}
	o.Open = each(o.Open, false)
}

// Next returns the publication that a sink gets next, or nil.
func (s *Stream) Next(block string) *Publication {
	if o := s.Outputs[block]; o != nil && len(o.Queue) > 0 {
		next := o.Queue[0]
		next.Offset = o.Bytes
		return &next
	}
	return nil
}

// Receipted returns the number of the last publication that a sink has.
func (s *Stream) Receipted(block string) uint64 {
	if o := s.Outputs[block]; o != nil {
		return o.Numbered - uint64(len(o.Queue))
	}
	return 0
}

// Unpublished reports whether any sink lacks committed rows.
func (s *Stream) Unpublished() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.Outputs)), func(o *Output) bool { return len(o.Open)+len(o.Queue) > 0 })
}

// Blocked returns an output that has too much waiting for its sink, or "".
func (s *Stream) Blocked() string {
	for _, name := range slices.Sorted(maps.Keys(s.Outputs)) {
		if len(s.Outputs[name].Queue) >= MostQueued {
			return name
		}
	}
	return ""
}

// Blobs returns the size of each blob that the stream needs, by digest.
func (s *Stream) Blobs() map[string]int64 {
	all := map[string]int64{}
	for _, saved := range s.Slices {
		for _, b := range saved.Segments {
			all[b.Digest] = b.Size
		}
	}
	for _, o := range s.Outputs {
		for _, p := range o.parts() {
			all[p.Digest] = p.Size
		}
	}
	return all
}

// StateBytes returns the size of all segments.
func (s *Stream) StateBytes() (n int64) {
	for _, saved := range s.Slices {
		for _, b := range saved.Segments {
			n += b.Size
		}
	}
	return n
}
