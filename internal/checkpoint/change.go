package checkpoint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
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

// Changes compares the stream with a version of its pipeline. dropped are the blocks whose state the user gives up. A
// column of an aggregate that is new or lost has an entry of its own, named BLOCK.COLUMN.
func (s *Stream) Changes(l Layout, dropped []string) (all []Change) {
	for _, c := range s.blockChanges(l, dropped) {
		if all = append(all, c); c.State == Kept {
			all = append(all, columnChanges(c.Block, s.States[c.Block].Fields, l.States[c.Block].Fields)...)
		}
	}
	return all
}

func (s *Stream) blockChanges(l Layout, dropped []string) (all []Change) {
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

func columnChanges(block string, old, now []string) (all []Change) {
	lacks := func(fields []string, field string) bool {
		return !slices.ContainsFunc(fields, func(other string) bool { return plan.SameStateField(field, other) })
	}
	named := func(fields []string, column string) int {
		return slices.IndexFunc(fields, func(field string) bool { return plan.StateColumn(field) == column })
	}
	for _, field := range old {
		column := plan.StateColumn(field)
		if at := named(now, column); at < 0 {
			all = append(all, Change{block + "." + column, Lost, "the pipeline has no such column"})
		} else if lacks(now, field) {
			all = append(all, Change{block + "." + column, Lost, fmt.Sprintf("it is %s, and the pipeline has %s", field, now[at])})
		}
	}
	for _, field := range now {
		if column := plan.StateColumn(field); named(old, column) < 0 {
			all = append(all, Change{block + "." + column, New, "it lacks the earlier rows, also in open windows and running totals"})
		}
	}
	return all
}

// Admits judges a run before it is recorded. It refuses one that would lose the state of a block or column that the user has
// not given up, and warns of columns that lack earlier rows. It returns the blocks among dropped, which the other methods take.
func (s *Stream) Admits(l Layout, dropped []string) (blocks, warnings []string, err error) {
	var columns []string
	for block, state := range s.States {
		for _, field := range state.Fields {
			columns = append(columns, block+"."+plan.StateColumn(field))
		}
	}
	changes := s.Changes(l, dropped)
	for _, name := range dropped {
		switch block, _, _ := strings.Cut(name, "."); {
		case !slices.Contains(columns, name):
			blocks = append(blocks, name)
		case slices.Contains(changes, Change{Block: block, State: Kept}) && !slices.ContainsFunc(changes, func(c Change) bool { return c.Block == name }):
			warnings = append(warnings, fmt.Sprintf("column %s has not changed, so it keeps its state; give it another name to begin it afresh", name))
		}
	}
	for _, c := range changes {
		if _, isBlock := l.States[c.Block]; c.State == New && !isBlock {
			warnings = append(warnings, fmt.Sprintf("column %s is new: %s", c.Block, c.Why))
		}
	}
	return blocks, warnings, cmp.Or(s.checkDropped(l, blocks), refuseLost(changes, dropped))
}

// Allows refuses a version that would lose the state of a block which the user has not given up. It ignores columns, because
// Barn applies it, and the replicas of all releases must decide alike.
func (s *Stream) Allows(l Layout, dropped []string) error {
	return cmp.Or(s.checkDropped(l, dropped), refuseLost(s.blockChanges(l, dropped), dropped))
}

const opResume = "go on from the last checkpoint"

func (s *Stream) checkDropped(l Layout, dropped []string) error {
	for _, block := range dropped {
		_, old := s.States[block]
		if _, now := l.States[block]; !old && !now && s.Outputs[block] == nil {
			return errs.E(errs.Invalid, opResume, "no block %q has state", block).WithField("--drop-state").WithHint("`runink plan` lists those that have")
		}
	}
	return nil
}

func refuseLost(changes []Change, dropped []string) error {
	var losses, flags []string
	for _, c := range changes {
		if c.State == Lost && !slices.Contains(dropped, c.Block) {
			losses, flags = append(losses, fmt.Sprintf("the state of %s would be lost: %s", c.Block, c.Why)), append(flags, "--drop-state "+c.Block)
		}
	}
	if len(losses) == 0 {
		return nil
	}
	return errs.E(errs.Invalid, opResume, "%s", strings.Join(losses, "; ")).
		WithHint("undo the change, or add %s; the checkpoint stays as it is", strings.Join(flags, " "))
}
