package checkpoint

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// What becomes of a block's state when another version of its pipeline runs.
const (
	Kept = "kept"
	New  = "new"
	Lost = "lost"
)

// Change is the fate of the state of one block.
type Change struct {
	Block string `json:"block"`
	State string `json:"state"`
	Why   string `json:"why,omitempty"`
}

// Changes compares the stream with a version of its pipeline. dropped are the blocks whose state the user gives up.
func (s *Stream) Changes(l Layout, dropped []string) (all []Change) {
	for _, block := range slices.Sorted(maps.Keys(l.States)) {
		old, had := s.States[block]
		c, now := Change{Block: block, State: Kept}, l.States[block]
		switch {
		case !had:
			c.State = New
		case old.Shape != now.Shape:
			c.State, c.Why = Lost, fmt.Sprintf("it has %s, and the pipeline has %s", old.Shape, now.Shape)
		case slices.Contains(dropped, block):
			c.State, c.Why = Lost, "--drop-state names it"
		default:
			c.Why = strings.Join(slices.Concat(lacking(now.Fields, old.Fields, "%s begins without rows"), lacking(old.Fields, now.Fields, "the old %s is dropped")), "; ")
		}
		all = append(all, c)
	}
	for _, block := range slices.Sorted(maps.Keys(s.States)) {
		if _, has := l.States[block]; !has {
			all = append(all, Change{block, Lost, "the pipeline has no such block with state"})
		}
	}
	for _, block := range slices.Sorted(maps.Keys(s.Outputs)) {
		o, now := s.Outputs[block], l.Outputs[block]
		if rows := o.Unpublished(); rows > 0 && (o.URI != now.URI || o.Columns != now.Columns || slices.Contains(dropped, block)) {
			all = append(all, Change{block, Lost, fmt.Sprintf("%d committed rows have not reached %s", rows, o.URI)})
		} else if o.Header && o.Rows > 0 && o.URI == now.URI && o.Columns != now.Columns {
			all = append(all, Change{block, Lost, fmt.Sprintf("%s has the columns %s", o.URI, o.Columns)})
		}
	}
	return all
}

// lacking says something of each field that others lack.
func lacking(fields, others []string, format string) (texts []string) {
	for _, f := range fields {
		if name, _, _ := strings.Cut(f, " "); !slices.Contains(others, f) {
			texts = append(texts, fmt.Sprintf(format, name))
		}
	}
	return texts
}

// Allows refuses a version that would lose state which the user has not given up.
func (s *Stream) Allows(l Layout, dropped []string) error {
	const op = "go on from the last checkpoint"
	for _, block := range dropped {
		_, old := s.States[block]
		if _, now := l.States[block]; !old && !now && s.Outputs[block] == nil {
			return errs.E(errs.Invalid, op, "no block %q has state", block).WithField("--drop-state").WithHint("`runink plan` lists those that have")
		}
	}
	for _, c := range s.Changes(l, dropped) {
		if c.State == Lost && !slices.Contains(dropped, c.Block) {
			return errs.E(errs.Invalid, op, "the state of %s would be lost: %s", c.Block, c.Why).
				WithHint("undo the change, or add --drop-state %s; the checkpoint stays as it is", c.Block)
		}
	}
	return nil
}
