package checkpoint

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// Stream is the committed state of a streaming pipeline. Successive runs of the pipeline resume from it.
type Stream struct {
	// ID changes with each fresh start. Connectors use it to name replication slots, ledger rows and files.
	ID   string    `json:"id"`
	N    uint64    `json:"n"`
	Time time.Time `json:"time,omitzero"` // commit time of checkpoint N

	// Plan holds the plan that wrote checkpoint N: as JSON in a local run, and in its bundle in a cluster. It is the zero
	// value if none was stored.
	Plan Blob `json:"plan,omitzero"`

	Slices  []SliceState          `json:"slices,omitempty"`
	States  map[string]plan.State `json:"states,omitempty"` // by block
	Outputs map[string]*Output    `json:"outputs,omitempty"`
	Counts  map[string]Count      `json:"counts,omitempty"` // by block, summed over all runs
	// Finished is true if N is the final checkpoint of its run.
	Finished bool `json:"over,omitempty"`
	// Rereading is true from --reread until a checkpoint has all rows that replace those of the keyed sinks.
	Rereading bool `json:"rereading,omitempty"`
}

// Output tracks the committed rows of a sink or a dead-letter file.
type Output struct {
	OutputConfig
	// Open holds the parts collected for the next publication. Opened is the commit time of the first part.
	Open   []Part    `json:"open,omitempty"`
	Opened time.Time `json:"opened,omitzero"`
	// RetryAt is the checkpoint that closes Open again, if the sink has refused those parts. See Stream.Reopen.
	RetryAt uint64 `json:"retry_at,omitempty"`
	// Queue holds the publications that the sink has not received yet. Output.LastNumber is the most recently assigned
	// publication number.
	Queue      []Publication `json:"queue,omitempty"`
	LastNumber uint64        `json:"numbered,omitempty"`
	// Rows and Bytes are the totals that the sink has received.
	Rows  int64 `json:"rows,omitempty"`
	Bytes int64 `json:"bytes,omitempty"`
}

// OutputConfig describes the destination of an output's parts and how they are grouped into publications.
type OutputConfig struct {
	// URI and Columns identify the destination. Rows that were written for one destination cannot be published to
	// another.
	URI     string `json:"uri"`
	Columns string `json:"columns,omitempty"`
	// Header is true if all rows go to a single file that starts with a header line.
	Header    bool          `json:"header,omitempty"`
	RollAfter time.Duration `json:"roll_after,omitempty"`
	RollSize  int64         `json:"roll_size,omitempty"`
}

// Layout describes the state and outputs that one version of a pipeline keeps in its stream.
type Layout struct {
	States  map[string]plan.State   `json:"states,omitempty"`
	Outputs map[string]OutputConfig `json:"outputs,omitempty"`
}

// LayoutOf returns the layout of a plan. expand substitutes the run's parameters in a string.
func LayoutOf(p *plan.Plan, expand func(string) (string, error)) (l Layout, err error) {
	l = Layout{States: map[string]plan.State{}, Outputs: map[string]OutputConfig{}}
	origins := plan.NewOriginTracer(p)
	for i := 0; i < len(p.Blocks) && err == nil; i++ {
		b := &p.Blocks[i]
		if s := p.StateOf(b); s != nil && b.IsStreaming() {
			if l.States[b.Name], err = expandState(*s, origins.OriginsOf(b), expand); err != nil {
				return l, err
			}
		}
		if !b.Kind.Output() {
			continue
		}
		var r OutputConfig
		r.URI, err = expand(b.URI)
		if len(b.In) > 0 { // Use the declared types, because a sink accepts a column either in its declared type or as text.
			r.Columns = plan.FormatFields(DeclaredFields(b, p.Schemas[b.In[0]].Fields), nil)
		}
		if b.Flow != nil {
			r.RollAfter, r.RollSize, r.Header = b.Flow.RollAfter, b.Flow.RollSize, b.Format == "csv" && b.Connector == nil && !b.Flow.Numbered
		}
		l.Outputs[b.Name] = r
	}
	return l, err
}

// OmitOrigins removes plan.State.Origins, which a replica below state version 6 would not store.
func (l Layout) OmitOrigins() {
	for block, s := range l.States {
		s.Origins = nil
		l.States[block] = s
	}
}

func expandState(s plan.State, origins map[string]string, expand func(string) (string, error)) (_ plan.State, err error) {
	for column, origin := range origins {
		if origin, err = expand(origin); err != nil {
			return s, err
		}
		origins[column] = fmt.Sprintf("%.6x", sha256.Sum256([]byte(origin)))
	}
	if len(origins) > 0 {
		s.Origins = origins
	}
	s.Shape, err = expand(s.Shape)
	return s, err
}

// Limits for each output.
const (
	maxOpenParts = 256 // a publication with this many parts takes no further checkpoint
	// MaxQueued is the maximum number of queued publications. At this limit no more checkpoints are taken, so the
	// sources soon pause.
	MaxQueued = 16
)

// NewID returns a random ID for a new stream. It consists of lower-case letters and digits.
func NewID() string { return strings.ToLower(rand.Text()[:16]) }

// Start returns the checkpoint that the slices of the next attempt resume from.
func (s *Stream) Start(dropped []string) Start {
	return Start{ID: s.ID, N: s.N, Slices: s.Slices, Dropped: dropped, Rereading: s.Rereading}
}

// Adopt switches the stream to the layout of a pipeline version. It must be called before the first Commit of each
// run.
func (s *Stream) Adopt(l Layout, dropped []string) {
	outputs := map[string]*Output{}
	for name, config := range l.Outputs {
		o := s.Outputs[name]
		if o == nil {
			o = &Output{}
		}
		if slices.Contains(dropped, name) || o.URI != config.URI {
			o = &Output{LastNumber: o.LastNumber}
		}
		o.OutputConfig, outputs[name] = config, o
	}
	s.Outputs, s.Finished = outputs, false
}

// Commit applies the reports of all slices as the next checkpoint. If any report is invalid, it returns an error and
// leaves the stream unchanged.
func (s *Stream) Commit(now time.Time, states map[string]plan.State, reports []Report) error {
	for _, r := range reports {
		if r.N != s.N+1 {
			return fmt.Errorf("slice %s reported checkpoint %d, but the next checkpoint is %d", r.Slice, r.N, s.N+1)
		}
		if i := slices.IndexFunc(r.Parts, func(p Part) bool { return s.Outputs[p.Block] == nil }); i >= 0 {
			return fmt.Errorf("slice %s reported a part for %q, which is not an output", r.Slice, r.Parts[i].Block)
		}
	}
	s.N, s.Time, s.States, s.Slices, s.Finished = s.N+1, now, states, nil, true
	for _, r := range reports {
		s.Finished = s.Finished && r.SourcesStopped
		if len(r.Blocks) > 0 {
			s.Slices = append(s.Slices, r.SliceState)
		}
		for _, p := range r.Parts {
			s.Outputs[p.Block].add(now, p)
		}
		for block, c := range r.Counts {
			s.count(block, c)
		}
	}
	s.Rereading = s.Rereading && slices.ContainsFunc(reports, func(r Report) bool { return r.Rereading })
	for _, o := range s.Outputs {
		if o.RetryAt > s.N && !s.Finished {
			continue
		}
		if held := o.Held(); held && !s.Rereading || !held && (s.Finished || o.RetryAt > 0) || o.due(now) {
			o.close(s.N)
		}
		o.RetryAt = 0
	}
	return nil
}

func (s *Stream) count(block string, c Count) {
	mapsx.Set(&s.Counts, block, s.Counts[block].Plus(c))
}

func (o *Output) add(now time.Time, p Part) {
	if len(o.Open) == 0 {
		o.Opened = now
	}
	o.Open = append(o.Open, p)
}

// Held reports whether the open parts are an incomplete replacement, which is not published even if the run stops.
func (o *Output) Held() bool { return hasReplacement(o.Open) }

func hasReplacement(parts []Part) bool {
	return slices.ContainsFunc(parts, func(p Part) bool { return p.Replaces })
}

// due reports whether the open parts should now be closed into a publication.
func (o *Output) due(now time.Time) bool {
	size := int64(0)
	for _, p := range o.Open {
		size += p.Size
	}
	oldEnough, largeEnough := o.RollAfter > 0 && now.Sub(o.Opened) >= o.RollAfter, o.RollSize > 0 && size >= o.RollSize
	return len(o.Open) > 0 && !o.Held() && (o.RollAfter == 0 && o.RollSize == 0 || oldEnough || largeEnough || len(o.Open) >= maxOpenParts)
}

func (o *Output) close(checkpoint uint64) {
	if len(o.Open) == 0 {
		return
	}
	o.LastNumber++
	o.Queue, o.Open, o.Opened = append(o.Queue, Publication{Number: o.LastNumber, Checkpoint: checkpoint, Parts: o.Open}), nil, time.Time{}
}

// MarkPublished applies a receipt by removing the publication from its queue. It does nothing if the receipt has already
// been applied.
func (s *Stream) MarkPublished(now time.Time, r Receipt) error {
	o := s.Outputs[r.Block]
	if o == nil || len(o.Queue) == 0 || o.Queue[0].Number != r.Number {
		return nil
	}
	if r.DeadLetters != nil {
		deadLetters := s.Outputs[r.DeadLetters.Block]
		if deadLetters == nil {
			return fmt.Errorf("sink %s sent rejected rows to %q, which is not an output", r.Block, r.DeadLetters.Block)
		}
		deadLetters.add(now, *r.DeadLetters)
		deadLetters.close(s.N)
		s.count(r.DeadLetters.Block, Count{In: r.DeadLetters.Rows, Out: r.DeadLetters.Rows, Bytes: r.DeadLetters.Size})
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

// Unpublished returns the number of committed rows that the sink has not received yet.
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

// Rewrite calls change for each unpublished part, and then removes the parts that have no rows left.
//
// offered is true for the parts of the publication at the head of the queue. change must not modify those parts,
// because the sink may already have received some of their rows, and it recognizes repeated rows by digest and
// position.
func (o *Output) Rewrite(change func(p *Part, offered bool)) {
	rewriteParts := func(parts []Part, offered bool) []Part {
		for i := range parts {
			change(&parts[i], offered)
		}
		return slices.DeleteFunc(parts, func(p Part) bool { return p.Rows == 0 && !offered && !p.Replaces })
	}
	queue := o.Queue
	o.Queue, o.LastNumber = nil, o.LastNumber-uint64(len(queue))
	for i, p := range queue {
		if p.Parts = rewriteParts(p.Parts, i == 0); len(p.Parts) > 0 {
			o.LastNumber++
			p.Number = o.LastNumber
			o.Queue = append(o.Queue, p)
		}
	}
	o.Open = rewriteParts(o.Open, false)
}

// Unpublished reports whether any sink has yet to receive committed rows, other than those that are Held.
func (s *Stream) Unpublished() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.Outputs)), func(o *Output) bool { return len(o.Queue) > 0 || len(o.Open) > 0 && !o.Held() })
}

// Blocked returns the name of an output whose publication queue is full, or "" if there is none.
func (s *Stream) Blocked() string {
	for name, output := range mapsx.Sorted(s.Outputs) {
		if len(output.Queue) >= MaxQueued {
			return name
		}
	}
	return ""
}

// Blobs returns the size of each blob that the stream references, by digest.
func (s *Stream) Blobs() map[string]int64 {
	all := map[string]int64{}
	if s.Plan.Digest != "" {
		all[s.Plan.Digest] = s.Plan.Size
	}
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

// StateBytes returns the total size of all state segments.
func (s *Stream) StateBytes() (n int64) {
	for _, saved := range s.Slices {
		for _, b := range saved.Segments {
			n += b.Size
		}
	}
	return n
}
