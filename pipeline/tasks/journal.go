package tasks

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// The journal records what a coordinator has listed, decided and accepted, so that its successor can continue
// (replay.go). It is a sequence of pages, which are stored like task outputs and copied to workers (saving.go).
//
// A page holds the differences between two states of the coordinator, each taken between two events. Any prefix of the
// pages is therefore a state in which no task has a result that depends on a discarded one, and nothing has to wait for
// the journal. It has no locations: an output's ID is unique in the run, and the workers say which they hold.
//
// Blobs in the control plane were rejected. They would put file names and statistics of the rows on the control nodes,
// and would outlive the shuffle files that they describe.

// journalStage is the shuffle.ID.Stage of a page.
const journalStage = -1

func pageID(epoch uint64, number int) shuffle.ID {
	return shuffle.ID{Stage: journalStage, Task: int32(number), Attempt: int32(epoch)}
}

// Each coordinator numbers a task's attempts in a range of its own. The number of ranges is prime, because a recovery
// of the control plane skips a round number of epochs.
const (
	attemptRanges    = 19_997
	attemptsPerRange = 100_000
)

func (c *Coordinator) attemptBase() int { return int(c.self.Epoch%attemptRanges) * attemptsPerRange }

// journal is one page, or the sum of a sequence of pages.
type journal struct {
	// Only the first page has these two.
	SourceBytes map[string]int64        `json:",omitempty"`
	Sources     map[string]sourceRecord `json:",omitempty"`

	Stages map[int]*stageRecord `json:",omitempty"` // by number
}

// sourceRecord is the divided listing of a source.
type sourceRecord struct {
	Shares  []files.Share
	Skipped int `json:",omitempty"`
}

type stageRecord struct {
	stageHeader
	Cuts []cut `json:",omitempty"`
	// Tasks holds the results by index. A nil record withdraws that of an earlier page.
	Tasks map[int]*taskRecord `json:",omitempty"`
}

// stageHeader is the part of a stageRecord that never changes.
type stageHeader struct {
	// Plan is a digest of the stage's tasks and their inputs.
	Plan string
	// Decisions holds the arguments of Coordinator.decide since the previous stage.
	Decisions []int `json:",omitempty"`
}

// taskRecord is the attempt of a task that counts. It is replaced, never modified.
type taskRecord struct {
	Result  *engine.TaskResult
	Outputs []outputRecord `json:",omitempty"`
	// Start is that of the task's byte range, which correctStarts may have changed.
	Start files.RangeStart `json:",omitzero"`

	// closings is the value that Coordinator.closings must reach before the task's outside effects are complete.
	closings int
}

type outputRecord struct {
	Channel engine.Channel
	Attempt int32
	Bytes   int64
	// IsKept is true for the records of a sink or dlq that the coordinator has collected.
	IsKept bool `json:",omitempty"`
}

func (o outputRecord) id(stage, task int) shuffle.ID {
	return shuffle.ID{Stage: int32(stage), Task: int32(task), Attempt: o.Attempt, Channel: int32(o.Channel)}
}

func (o *output) record() outputRecord {
	return outputRecord{Channel: o.channel, Attempt: o.attempt, Bytes: o.bytes}
}

// digestOf returns a digest of the JSON of values.
func digestOf(values ...any) (string, error) {
	sum := sha256.New()
	enc := json.NewEncoder(sum)
	for _, v := range values {
		if err := enc.Encode(v); err != nil {
			return "", errs.E(errs.Internal, "journal tasks", "%w", err)
		}
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

// planDigest returns stageHeader.Plan for a stage that has not started.
func (s *stage) planDigest() (string, error) {
	values := []any{s.slice.name, s.slice.filesDigest, s.exclusive, s.pace != nil}
	for i := range s.tasks {
		values = append(values, &s.tasks[i].Task)
		if s.feeder == nil { // The inputs of a follower depend on how far its feeder has come.
			values = append(values, s.tasks[i].inputs)
		}
	}
	return digestOf(values...)
}

// recordOf describes a task that has just finished.
func (c *Coordinator) recordOf(s *stage, t *task) *taskRecord {
	r := &taskRecord{Result: t.result}
	for i := range t.outputs {
		out := t.outputs[i].record()
		out.IsKept = out.Channel.Kind() == engine.ChannelOutput && t.outputs[i].holder == c.self
		r.Outputs = append(r.Outputs, out)
	}
	if len(t.Share.Splits) > 0 {
		r.Start = t.Share.Splits[0].Start
	}
	if t.Kind == engine.TaskRun && s.slice.division.DelaysEffects() {
		r.closings = c.closings + 1
	}
	return r
}

// validRecord returns what the journal should say about a task, or nil if a successor would have to run it.
func (c *Coordinator) validRecord(t *task) *taskRecord {
	if r := t.record; r != nil && r.Result == t.result && r.closings <= c.closings {
		return r
	}
	return nil
}

// nextPage returns the changes since the previous page, and marks them as journaled.
func (c *Coordinator) nextPage() *journal {
	page := &journal{Stages: map[int]*stageRecord{}}
	if c.saving.pages == 0 {
		page.SourceBytes, page.Sources = c.slices[0].division.SourceBytes, c.sources
	}
	for _, s := range c.stages {
		changes := &stageRecord{stageHeader: s.header, Cuts: s.newCuts, Tasks: map[int]*taskRecord{}}
		for i := range s.tasks {
			t := &s.tasks[i]
			if r := c.validRecord(t); r != t.journaled {
				changes.Tasks[i] = r
				t.journaled, t.page = r, c.saving.pages
			}
		}
		if len(changes.Tasks)+len(changes.Cuts) > 0 {
			page.Stages[s.number] = changes
			s.newCuts = nil
		}
	}
	return page
}

// apply adds the following page to j.
func (j *journal) apply(page *journal) {
	if page.SourceBytes != nil {
		j.SourceBytes, j.Sources = page.SourceBytes, page.Sources
	}
	for number, changes := range page.Stages {
		s := j.Stages[number]
		if s == nil {
			s = &stageRecord{stageHeader: changes.stageHeader, Tasks: map[int]*taskRecord{}}
			j.Stages[number] = s
		}
		s.Cuts = append(s.Cuts, changes.Cuts...)
		for i, r := range changes.Tasks {
			if r == nil {
				delete(s.Tasks, i)
			} else {
				s.Tasks[i] = r
			}
		}
	}
}

func (w *Worker) writePage(id shuffle.ID, page *journal) error {
	text, err := json.Marshal(page)
	if err != nil {
		return err
	}
	out := w.store.NewWriter(id)
	defer out.Close()
	for block := range slices.Chunk(text, shuffle.BlockBytes) {
		if err := out.Append(int(id.Channel), 0, block); err != nil {
			return err
		}
	}
	_, err = out.Commit()
	return err
}

func (w *Worker) readPage(id shuffle.ID) (*journal, error) {
	r := shuffle.NewReader(w.stopped, w.fetchFrom(w.cfg.Self), []shuffle.Ref{{ID: id}}, 0)
	defer r.Close()
	var text []byte
	for {
		block, err := r.Next()
		if errors.Is(err, io.EOF) {
			page := &journal{}
			return page, json.Unmarshal(text, page)
		}
		if err != nil {
			return nil, err
		}
		text = append(text, block.Data...)
		r.Release(block)
	}
}
