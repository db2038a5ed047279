package schedules

import (
	"cmp"
	"slices"
	"strings"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
)

// A change that removes a column, or changes its type, breaks the readers that the apply does not replace. Those are the schedules
// outside the project, and the project's pipelines that no longer compile. The loss then follows the column lineage of their
// deployed plans, from table to table.

type tableColumn struct{ table, column string }

// addBroken adds the pipelines that break when a table loses columns.
func (c *comparison) addBroken(change *apiv1.ProjectChange, table string, columns []string) {
	var queue []tableColumn
	for _, column := range columns {
		queue = append(queue, tableColumn{table, column})
	}
	isVisited := map[tableColumn]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		lost := queue[0]
		if isVisited[lost] {
			continue
		}
		isVisited[lost] = true
		for _, reader := range c.readers[lost.table] {
			queue = append(queue, c.addBrokenReader(change, reader, lost, lost.table == table)...)
		}
	}
	slices.SortFunc(change.Breaks, func(a, b *apiv1.BrokenPipeline) int { return strings.Compare(a.Name, b.Name) })
	for _, b := range change.Breaks {
		slices.Sort(b.Columns)
		b.Columns = slices.Compact(b.Columns)
	}
}

// addBrokenReader returns the columns of tables that the reader derives from the lost column.
func (c *comparison) addBrokenReader(change *apiv1.ProjectChange, reader deployed, lost tableColumn, isDirect bool) (next []tableColumn) {
	proposed := c.proposed[reader.Name]
	if c.isRemoved(reader) || proposed.GetBundleDigest() != "" {
		return nil
	}
	sources := sourceColumns(reader.plan, lost)
	outputs := derivedOutputs(reader.plan, sources)
	// A bundle is refused even for a column that it does not use. One of the project's is compiled again, once its upstream compiles.
	isRefused := isDirect && len(sources) > 0 && (proposed == nil || proposed.HasErrors)
	if len(outputs) == 0 && !isRefused {
		return nil
	}
	i := slices.IndexFunc(change.Breaks, func(b *apiv1.BrokenPipeline) bool { return b.Name == reader.Name })
	if i < 0 {
		i = len(change.Breaks)
		change.Breaks = append(change.Breaks, &apiv1.BrokenPipeline{Name: reader.Name})
	}
	for _, output := range outputs {
		table := reader.plan.Find(output.Block).ManagedTable()
		change.Breaks[i].Columns = append(change.Breaks[i].Columns, cmp.Or(table, output.Block)+"."+output.Field)
		if table != "" {
			next = append(next, tableColumn{table, output.Field})
		}
	}
	return next
}

// sourceColumns returns a table's column in each source that expects it.
func sourceColumns(p *plan.Plan, of tableColumn) (found []plan.ColumnRef) {
	for _, b := range p.Blocks {
		if b.Kind != plan.KindSource || b.ManagedTable() != of.table || b.TableVersion != 0 {
			continue
		}
		var expected []string
		for _, f := range p.Schemas[b.Out].Fields {
			expected = append(expected, f.Name)
		}
		for _, column := range b.TableColumns {
			expected = append(expected, column.Name)
		}
		if i := slices.IndexFunc(expected, func(name string) bool { return plan.NormalizeName(name) == plan.NormalizeName(of.column) }); i >= 0 {
			found = append(found, plan.ColumnRef{Block: b.Name, Field: expected[i]})
		}
	}
	return found
}

// derivedOutputs returns the columns of sinks that are known to derive from some columns of sources.
func derivedOutputs(p *plan.Plan, sources []plan.ColumnRef) (outputs []plan.ColumnRef) {
	isDerived := map[plan.ColumnRef]bool{}
	for _, column := range sources {
		isDerived[column] = true
	}
	for _, column := range p.Columns { // They are in the order of the blocks.
		if slices.ContainsFunc(column.From, func(from plan.ColumnRef) bool { return isDerived[from] }) {
			isDerived[plan.ColumnRef{Block: column.Block, Field: column.Field}] = true
		}
	}
	for _, e := range p.Edges {
		if p.Find(e.To).Kind != plan.KindSink || e.Port != "" {
			continue
		}
		for _, f := range p.Schemas[e.Schema].Fields {
			if isDerived[plan.ColumnRef{Block: e.From, Field: f.Name}] {
				outputs = append(outputs, plan.ColumnRef{Block: e.To, Field: f.Name})
			}
		}
	}
	return outputs
}
