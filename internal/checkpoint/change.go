package checkpoint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// The possible outcomes for a block's state when a different version of its pipeline runs.
const (
	Kept = "kept"
	New  = "new"
	Lost = "lost"
)

// Change describes what happens to the state of one block.
type Change struct {
	Block  string `json:"block"`
	State  string `json:"state"`
	Reason string `json:"why,omitempty"`
}

// Changes compares the stream's stored state with the layout of a pipeline version. dropped lists the blocks whose
// state the user has chosen to discard. Each new or lost column of an aggregate gets its own entry, named
// BLOCK.COLUMN.
func (s *Stream) Changes(l Layout, dropped []string) (all []Change) {
	for _, c := range s.blockChanges(l, dropped) {
		all = append(all, c)
		if c.State == Kept {
			all = append(all, columnChanges(c.Block, s.States[c.Block].Fields, l.States[c.Block].Fields)...)
		}
	}
	return all
}

func (s *Stream) blockChanges(l Layout, dropped []string) (all []Change) {
	for block, state := range mapsx.Sorted(l.States) {
		old, stored := s.States[block]
		c, current := Change{Block: block, State: Kept}, state
		switch {
		case !stored:
			c.State = New
		case old.Shape != current.Shape:
			c.State, c.Reason = Lost, fmt.Sprintf("the checkpoint has %s, but the pipeline has %s", old.Shape, current.Shape)
		case changedOrigin(old, current) != "":
			c.State, c.Reason = Lost, fmt.Sprintf("the values of %s have another definition than those in the checkpoint", changedOrigin(old, current))
		case slices.Contains(dropped, block):
			c.State, c.Reason = Lost, "it is listed in --drop-state"
		}
		all = append(all, c)
	}
	for _, block := range slices.Sorted(maps.Keys(s.States)) {
		if _, inLayout := l.States[block]; !inLayout {
			all = append(all, Change{block, Lost, "the pipeline has no stateful block with this name"})
		}
	}
	for block, output := range mapsx.Sorted(s.Outputs) {
		o, current := output, l.Outputs[block]
		if rows := o.Unpublished(); rows > 0 && (o.URI != current.URI || o.Columns != current.Columns || slices.Contains(dropped, block)) {
			all = append(all, Change{block, Lost, fmt.Sprintf("%d committed rows have not been published to %s", rows, o.URI)})
		} else if o.Header && o.Rows > 0 && o.URI == current.URI && o.Columns != current.Columns {
			all = append(all, Change{block, Lost, fmt.Sprintf("%s already has the columns %s", o.URI, o.Columns)})
		}
	}
	return all
}

// changedOrigin returns the first column or parameter that both states depend on and whose origin differs, or "".
func changedOrigin(old, current plan.State) string {
	for name, value := range mapsx.Sorted(old.Origins) {
		if origin, ok := current.Origins[name]; ok && origin != value {
			return name
		}
	}
	return ""
}

// ColumnRemoved is the reason for the only loss that needs no --drop-state: that of a column whose block gains none. No
// result needs its state, whereas a renamed column would start again from zero.
const ColumnRemoved = "it was removed from the pipeline"

// ColumnAdded is the reason for a new column of a block that keeps its state.
const ColumnAdded = "it would lack the earlier rows of open windows and running totals"

func columnChanges(block string, old, current []string) (all []Change) {
	missing := func(fields []string, field string) bool {
		return !slices.ContainsFunc(fields, func(other string) bool { return plan.SameStateField(field, other) })
	}
	indexOf := func(fields []string, column string) int {
		return slices.IndexFunc(fields, func(field string) bool { return plan.StateColumn(field) == column })
	}
	whyAbsent := ColumnRemoved
	if slices.ContainsFunc(current, func(field string) bool { return indexOf(old, plan.StateColumn(field)) < 0 }) {
		whyAbsent = "the pipeline no longer has this column"
	}
	for _, field := range old {
		column := plan.StateColumn(field)
		if at := indexOf(current, column); at < 0 {
			all = append(all, Change{block + "." + column, Lost, whyAbsent})
		} else if missing(current, field) {
			all = append(all, Change{block + "." + column, Lost, describeChange(field, current[at])})
		}
	}
	for _, field := range current {
		if column := plan.StateColumn(field); indexOf(old, column) < 0 {
			all = append(all, Change{block + "." + column, New, ColumnAdded})
		}
	}
	return all
}

// describeChange compares two elements of plan.State.Fields. It does not quote an expr.TypedTree, which users cannot read.
func describeChange(old, current string) string {
	if strings.Contains(old+current, "sql_tree(") {
		return "its expression or the types of its inputs have changed"
	}
	return fmt.Sprintf("the checkpoint has %s, but the pipeline has %s", old, current)
}

// CheckRun validates a run before it is recorded. The run is rejected if a block or column would lose its state and
// is not listed in dropped, or if a block gains a column and none of its columns is listed. Columns that are only
// removed produce warnings.
//
// dropped may name both blocks and columns. The other methods expect only block names, so CheckRun returns those in
// blocks.
func (s *Stream) CheckRun(l Layout, dropped []string) (blocks, warnings []string, err error) {
	var columns []string
	for block, state := range s.States {
		for _, field := range slices.Concat(state.Fields, l.States[block].Fields) {
			columns = append(columns, block+"."+plan.StateColumn(field))
		}
	}
	changes := s.Changes(l, dropped)
	for _, name := range dropped {
		switch block, _, _ := strings.Cut(name, "."); {
		case !slices.Contains(columns, name):
			blocks = append(blocks, name)
		case slices.Contains(changes, Change{Block: block, State: Kept}) && !slices.ContainsFunc(changes, func(c Change) bool { return c.Block == name }):
			warnings = append(warnings, fmt.Sprintf("column %s has not changed, so it keeps its state; rename it to reset it", name))
		}
	}
	for _, c := range changes {
		if c.Reason == ColumnRemoved && !slices.Contains(dropped, c.Block) {
			warnings = append(warnings, fmt.Sprintf("column %s loses its state: %s", c.Block, c.Reason))
			dropped = append(slices.Clip(dropped), c.Block)
		}
	}
	return blocks, warnings, cmp.Or(s.checkDropped(l, blocks), s.checkIncremental(l, changes), checkLosses(changes, dropped), checkAdditions(changes, dropped))
}

// checkAdditions rejects a new column whose results would cover other rows than those of the columns beside it. The
// user accepts that by dropping any column of the block, such as the one that it replaces.
func checkAdditions(changes []Change, dropped []string) error {
	block := ""
	for _, c := range changes {
		if c.State == Kept {
			block = c.Block // Its columns follow it.
		}
		if c.Reason != ColumnAdded || slices.ContainsFunc(dropped, func(name string) bool { return strings.HasPrefix(name, block+".") }) {
			continue
		}
		return errs.E(errs.Invalid, opResume, "column %s is new: %s", c.Block, c.Reason).
			WithHint("compute all columns again with --reread, or add --drop-state %s to start only this column from nothing; the checkpoint has not been modified", c.Block)
	}
	return nil
}

// checkIncremental rejects a run in which an incremental step would lack earlier rows, or receive them twice.
func (s *Stream) checkIncremental(l Layout, changes []Change) error {
	if len(s.Slices) == 0 || !slices.ContainsFunc(slices.Collect(maps.Values(l.States)), plan.State.IsIncremental) {
		return nil
	}
	for _, c := range changes {
		if state := l.States[c.Block]; state.IsIncremental() && c.State != Kept || state.IsSourcePosition() && c.State == Lost {
			return errs.E(errs.Invalid, opResume, "%s is new or has changed, so the incremental results must be computed again from all rows", c.Block).
				WithHint("undo the change, or run with --reread, which replaces the rows of sinks with mode=upsert; the checkpoint has not been modified")
		}
	}
	return nil
}

// CheckCompatible rejects a pipeline version if a block would lose its state and is not listed in dropped. Unlike
// CheckRun, it does not check columns. It runs while Barn applies a log entry, so every replica must reach the same
// decision, even if the replicas run different releases.
func (s *Stream) CheckCompatible(l Layout, dropped []string) error {
	return cmp.Or(s.checkDropped(l, dropped), checkLosses(s.blockChanges(l, dropped), dropped))
}

// AdoptState is plan.Identity.Adopt for the state of a run, which --reread discards.
func AdoptState(id *plan.Identity, a plan.Adoption) (warnings []string, err error) {
	warning, refusal := id.Adopt(a)
	if refusal != nil {
		return nil, errs.E(errs.Invalid, "", "%w", refusal).WithHint("%s; or discard the saved state with --reread", refusal.Hint)
	}
	if warning == "" {
		return nil, nil
	}
	return []string{warning}, nil
}

const opResume = "resume from the last checkpoint"

func (s *Stream) checkDropped(l Layout, dropped []string) error {
	for _, block := range dropped {
		_, inStream := s.States[block]
		if _, inLayout := l.States[block]; !inStream && !inLayout && s.Outputs[block] == nil {
			return errs.E(errs.Invalid, opResume, "no stateful block is named %q", block).WithField("--drop-state").WithHint("run `runink plan` to list the blocks that have state")
		}
	}
	return nil
}

func checkLosses(changes []Change, dropped []string) error {
	var losses, flags []string
	for _, c := range changes {
		if c.State == Lost && !slices.Contains(dropped, c.Block) {
			losses, flags = append(losses, fmt.Sprintf("the state of %s would be lost: %s", c.Block, c.Reason)), append(flags, "--drop-state "+c.Block)
		}
	}
	if len(losses) == 0 {
		return nil
	}
	return errs.E(errs.Invalid, opResume, "%s", strings.Join(losses, "; ")).
		WithHint("undo the change, or add %s; the checkpoint has not been modified", strings.Join(flags, " "))
}
