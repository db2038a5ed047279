package rewriter

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/rewrite"
	"github.com/runink/runink/pipeline/state"
)

// stepKey is a key of the state of a step.
type stepKey struct{ step, key string }

// segment copies the state of a slice. A key has a record for each checkpoint that has changed it, and the last one counts.
// If any of them has a subject, only the last one stays, without the subject. So the memory grows with the subjects' keys
// only, and no older value comes to light.
func (c *copying) segment(in *io.SectionReader, out io.Writer) error {
	last, number := map[stepKey]int64{}, int64(0)
	err := state.ReadSegment(io.NewSectionReader(in, 0, in.Size()), func(head *state.Head) (func(*state.Record) error, error) {
		step := c.stepOf(head)
		return func(r *state.Record) error {
			number++
			_, found, err := step.clean(r)
			if found != (rewrite.InState{}) || last[stepKey{head.Block, string(r.Key)}] > 0 {
				last[stepKey{head.Block, string(r.Key)}] = number
			}
			return err
		}, nil
	})
	if err != nil {
		return err
	}
	c.Steps, number = map[string]rewrite.InState{}, 0
	return state.CopySegment(in, out, func(line []byte) (func(*state.Record) (bool, error), error) {
		var head state.Head
		err := json.Unmarshal(line, &head)
		step := c.stepOf(&head)
		return func(r *state.Record) (keep bool, err error) {
			number++
			found := rewrite.InState{Former: 1}
			if at := last[stepKey{head.Block, string(r.Key)}]; at == 0 {
				return true, nil
			} else if at == number && !r.Deleted {
				keep, found, err = step.clean(r)
			}
			c.Steps[head.Block] = c.Steps[head.Block].Plus(found)
			return keep, err
		}, err
	})
}

// step searches the records of a section.
type step struct {
	*state.Head
	forms []form
}

func (c *copying) stepOf(head *state.Head) *step {
	s := &step{Head: head}
	for _, f := range head.Forms {
		s.forms = append(s.forms, form{c, f.Value, c.searchesOf(f.Key), c.searchesOf(f.Columns)})
	}
	return s
}

// clean takes the subjects out of a record, and reports whether anything is left of it.
func (s *step) clean(r *state.Record) (keep bool, found rewrite.InState, err error) {
	key, number := r.Key, 0
	if len(s.forms) > 1 {
		key, number = key[1:], int(key[0])
	}
	if (plan.State{Shape: s.Shape}).OfSource() && len(s.forms) == 0 {
		return true, found, nil
	} else if number >= len(s.forms) {
		return false, found, fmt.Errorf("the state of %s does not say which columns it has", s.Block)
	}
	f := &s.forms[number]
	if has, err := inCells(f.key, key); has || err != nil {
		return false, rewrite.InState{Dropped: 1}, err
	}
	if r.Deleted || f.columns == nil {
		return true, found, nil
	}
	r.Value, err = f.clean(r.Value, &found)
	return len(r.Value) > 0, found, err
}
