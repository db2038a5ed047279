package rewriter

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/state"
)

// stepKey identifies a key in a step's state.
type stepKey struct{ step, key string }

// copySegment copies a slice's state. A key has one record for each checkpoint that changed it, and the last record
// wins. If any of a key's records contains a subject, only the last record is kept, with the subject removed. Memory
// use therefore grows only with the number of affected keys, and no older value can resurface.
func (c *copier) copySegment(in *io.SectionReader, out io.Writer) error {
	lastRecord, recordNumber := map[stepKey]int64{}, int64(0)
	err := state.ReadSegment(io.NewSectionReader(in, 0, in.Size()), func(head *state.Head) (func(*state.Record) error, error) {
		step := c.newStepSearch(head)
		return func(r *state.Record) error {
			recordNumber++
			_, counts, err := step.clean(r)
			if counts != (rewrite.StateCounts{}) || lastRecord[stepKey{head.Block, string(r.Key)}] > 0 {
				lastRecord[stepKey{head.Block, string(r.Key)}] = recordNumber
			}
			return err
		}, nil
	})
	if err != nil {
		return err
	}
	c.Steps, recordNumber = map[string]rewrite.StateCounts{}, 0
	return state.CopySegment(in, out, func(line []byte) (func(*state.Record) (bool, error), error) {
		var head state.Head
		err := json.Unmarshal(line, &head)
		step := c.newStepSearch(&head)
		return func(r *state.Record) (keep bool, err error) {
			recordNumber++
			counts := rewrite.StateCounts{Former: 1}
			if lastNumber := lastRecord[stepKey{head.Block, string(r.Key)}]; lastNumber == 0 {
				return true, nil
			} else if lastNumber == recordNumber && !r.Deleted {
				if keep, counts, err = step.clean(r); !keep && step.isSorted() {
					keep, r.Key, r.Value = true, []byte{state.ErasedKey}, nil
				}
			}
			c.Steps[head.Block] = c.Steps[head.Block].Plus(counts)
			return keep, err
		}, err
	})
}

// stepSearch searches the records in one step's section of a segment.
type stepSearch struct {
	*state.Head
	schemas []schemaSearch
}

func (c *copier) newStepSearch(head *state.Head) *stepSearch {
	s := &stepSearch{Head: head}
	for _, f := range head.Forms {
		s.schemas = append(s.schemas, schemaSearch{c, f.Value, c.searchesOf(f.Key), c.searchesOf(f.Columns)})
	}
	return s
}

func (s *stepSearch) isSorted() bool { return len(s.Forms) > 0 && s.Forms[0].Sorted }

// clean removes the subjects from a record, and reports whether anything remains of it.
func (s *stepSearch) clean(r *state.Record) (keep bool, counts rewrite.StateCounts, err error) {
	key, schemaIndex := r.Key, 0
	switch {
	case s.isSorted() && key[0] == state.ErasedKey:
		return true, counts, nil
	case s.isSorted():
		key, schemaIndex = state.PlainCells(key[1:]), int(key[0])
	case len(s.schemas) > 1:
		key, schemaIndex = key[1:], int(key[0])
	}
	if (plan.State{Shape: s.Shape}).IsSourcePosition() && len(s.schemas) == 0 {
		return true, counts, nil
	} else if schemaIndex >= len(s.schemas) {
		return false, counts, fmt.Errorf("the state of %s does not describe its columns", s.Block)
	}
	f := &s.schemas[schemaIndex]
	if hasSubject, err := cellsHaveSubject(f.key, key); hasSubject || err != nil {
		return false, rewrite.StateCounts{Dropped: 1}, err
	}
	if r.Deleted || f.columns == nil {
		return true, counts, nil
	}
	r.Value, err = f.clean(r.Value, &counts)
	return len(r.Value) > 0, counts, err
}
