package streaming

import (
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/state/rowstore"
	"github.com/runink/runink/sdk/connector"
)

// storedRows is the row store of a source whose connector sends changes by key.
type storedRows struct {
	*rowstore.Store
	wanted  []string // as in connector.Table
	schemas []state.RecordSchema
	// hasForeignRows is true from a change in the number of copies until the connector assigns the splits. No
	// snapshot may be taken meanwhile, or several copies would store the same rows.
	hasForeignRows bool
}

// openRowStores creates the row stores of the slice's sources.
func (s *Runner) openRowStores() error {
	for _, source := range s.sources {
		f, ok := source.reader.(*feedFollower)
		if !ok || f.lines != nil || !f.b.StoresRows() {
			continue
		}
		usage, err := connector.UsageOf(f.b.Connector.Options)
		if err != nil {
			return s.blockError(f.b, err)
		}
		memory, reserve := s.budget.StateMemory(operator.StatefulBlocks(s.slice.Plan, f.b.Block.Block))
		store := rowstore.New(state.New(s.budget.Disk, memory, true).Borrowing(reserve), rowstore.Config{
			Operation: f.b.Flow.Changes.Operation, Changelog: f.b.Flow.Changelog, Identity: usage.Identity,
			NewIndex:   func() *state.Table { return state.New(s.budget.Disk, memory/8, false).Borrowing(reserve) },
			OnUpdate:   f.b.copied.recordUpdate,
			OnWithhold: func() { f.lastSplit.Consistent = false },
			OnMissing: sync.OnceFunc(func() {
				s.log.Warn("skipping partial updates of rows that are not in the state; this is expected only after runink forget", "source", f.b.Name)
			}),
		})
		f.rows = &storedRows{Store: store, wanted: wantedColumns(f.b), schemas: []state.RecordSchema{{Value: state.SourceRows, Columns: state.ColumnsOf(f.b.Fields)}}}
	}
	return nil
}

// wantedColumns returns the columns that a source's connector must send. Only a changelog omits unused columns,
// because any other pipeline may start to use them without losing its state.
func wantedColumns(b *block) []string {
	wanted := []string{}
	for i, x := range b.Fields {
		if x.Name != b.Flow.Changes.Operation && (b.Use[i] || !b.Flow.Changelog) {
			wanted = append(wanted, x.Name)
		}
	}
	return wanted
}

// restoreRows returns the function that restores the records of a source's section.
func (f *streamSource) restoreRows(head *sectionHeader) (func(*state.Record) error, error) {
	if f.rows == nil || head.Forms == nil {
		return nil, nil
	}
	if f.b.Flow.Changelog {
		for _, column := range f.rows.wanted {
			if !slices.Contains(head.Wanted, column) {
				return nil, errs.E(errs.Invalid, "restore checkpoint", "the pipeline now reads column %s, but the checkpoint has only %s", column, plan.FormatFields(f.b.Fields, head.Wanted)).
					WithHint("undo the change, or start from scratch with --reread; the checkpoint was not modified")
			}
		}
		f.rows.wanted = head.Wanted
	}
	f.s.needsFull = f.s.needsFull || !reflect.DeepEqual(head.Forms, f.rows.schemas) // A new pii tag must cover the old rows too.
	return func(r *state.Record) error {
		f.rows.Restore(r)
		return nil
	}, nil
}

// assignRows adapts the row store to a new list of splits.
func (f *feedFollower) assignRows(splits []string) error {
	if !f.consistent() {
		f.rows.Withhold()
	}
	if !f.rows.hasForeignRows {
		return nil
	}
	f.rows.hasForeignRows = false
	stored := slicesx.Map(splits, f.storedName)
	return f.rows.Retain(stored)
}

// storedName returns the part of a split's name that the keys of its rows need. A log that is a single split needs none.
func (f *feedFollower) storedName(split string) string {
	name, own := strings.CutPrefix(split, connector.SourceSplit(f.b.Name, ""))
	if f.b.SharedLog() != "" && !own {
		return ""
	}
	return name
}

func (f *feedFollower) consistent() bool {
	return !slices.ContainsFunc(f.assigned, func(x *Split) bool { return !x.Consistent })
}

// beginChanges gives the changes of a piece to the row store.
func (f *feedFollower) beginChanges(p *feedChunk) {
	f.releaseRows() // A restored store withholds its rows until the splits are known.
	f.rows.Begin(f.storedName(p.Split), p.changes)
	f.unfinished = p
}

// releaseRows ends the withholding if all splits are consistent.
func (f *feedFollower) releaseRows() {
	if !f.rows.Withholding() || !f.consistent() {
		return
	}
	f.rows.Release()
	if f.rows.Busy() {
		f.lastSplit.unordered, f.moved = true, true
	}
}

// finishChanges applies the flags of a piece after its changes. If that releases rows, it is called again after them.
func (f *feedFollower) finishChanges() {
	p, x := f.unfinished, f.lastSplit
	if (p.Consistent || p.AtEnd) && !x.Consistent {
		x.Consistent = true
		f.recordProgress(x, 0)
	}
	f.releaseRows()
	if f.rows.Busy() {
		return
	}
	f.unfinished, x.unordered = nil, p.Unordered
	if f.rows.Withholding() {
		return
	}
	f.loaded = true
	x.ready = x.ready || f.b.Flow.Changelog // Its rows are a complete table, even if the source never catches up.
	if p.AtEnd {
		x.markAtEnd(maxAtEndGap)
	}
}
