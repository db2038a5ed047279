package postgres

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// binding says where a source finds its values in the tuples of a leaf. Partitions may order their columns
// differently, and the log may be older than the catalog, so columns are bound by name. A slot is an index into a
// tuple. The slots after the logged values are filled by computations.
type binding struct {
	*capture
	encoder   rowEncoder // the capture may get another while changes are queued
	leafOID   uint32
	leafState *leafState
	partition string
	byKey     bool // changes are sent by key, so the old values are not needed

	logged        []*pglogrepl.RelationMessageColumn
	width         int
	valueSlots    []int // for rowEncoder.appendRow
	keySlots      []int
	identitySlots []int // the primary key and connector.Usage.Identity, unless byKey
	unreadSlot    int   // the slot that says whether the row is after leafState.LastKey, or -1
	notNull       []int // indexes into valueSlots
	computations  []computation
	mismatch      string // why the logged columns cannot be used
}

// computation is a value that the server must compute for each change: a generated column, the batch format of a
// value, or a comparison of keys.
type computation struct {
	query      string // takes one array for each input, and then the number of rows
	inputs     []int
	slot       int
	keepsNulls bool // the result is null if the only input is
}

func (c *capture) newBinding(l *leaf) *binding {
	b := &binding{capture: c, encoder: c.encoder, leafOID: l.oid, leafState: c.state.Leaves[l.oid], partition: c.partitionOf(l.oid), byKey: c.state.Stored && l.key != nil, unreadSlot: -1}
	for i, x := range c.encoder.columns {
		if slices.Contains(c.Usage.NotNull, x.name) {
			b.notNull = append(b.notNull, i)
		}
	}
	return b
}

// bind returns the binding for the changes that follow a relation message.
func (c *capture) bind(l *leaf, m *pglogrepl.RelationMessage) *binding {
	b := c.newBinding(l)
	b.logged, b.width = m.Columns, len(m.Columns)
	for i, name := range c.encoder.names() {
		slot := b.slotOf(name)
		if columns := c.encoder.columns; i < len(columns) && columns[i].expr != quote(name) && columns[i].typ.name != "bool" {
			slot = b.compute(columns[i].expr, []string{name}, computation{inputs: []int{slot}, keepsNulls: true})
		}
		b.valueSlots = append(b.valueSlots, slot)
	}
	if b.byKey || b.leafState.Pending {
		b.keySlots = b.slotsOf(l.key)
	}
	if b.byKey && b.mismatch == "" && slices.ContainsFunc(b.keySlots, func(slot int) bool { return m.Columns[slot].Flags == 0 }) {
		b.mismatch = "the replica identity has changed"
	}
	for _, a := range c.table.attributes {
		if !b.byKey && (a.Primary || plan.MatchesColumn(a.Name, c.Usage.Identity)) {
			b.identitySlots = append(b.identitySlots, b.slotOf(a.Name))
		}
	}
	if b.leafState.Pending {
		b.unreadSlot = b.compute(c.isUnread(l), l.key, computation{inputs: b.keySlots})
	}
	return b
}

func (b *binding) slotsOf(names []string) (slots []int) {
	for _, name := range names {
		slots = append(slots, b.slotOf(name))
	}
	return slots
}

// slotOf returns the slot with a column's value in PostgreSQL's own text format.
func (b *binding) slotOf(name string) int {
	a := b.table.attribute(name)
	slot := slices.IndexFunc(b.logged, func(x *pglogrepl.RelationMessageColumn) bool { return x.Name == name })
	switch {
	case slot >= 0 && holdsValuesOf(a.Type, b.logged[slot].DataType):
		return slot
	case slot < 0 && a.Generated:
		var inputs []string
		for _, input := range b.table.attributes {
			if strings.Contains(a.Tree, fmt.Sprintf(":varattno %d ", input.Number)) {
				inputs = append(inputs, input.Name)
			}
		}
		return b.compute("("+b.expressions[name]+")::"+a.SQL, inputs, computation{inputs: b.slotsOf(inputs)})
	case slot >= 0 || b.canReload() || b.reader.pos.lsn >= b.state.Columns[name].Since:
		b.mismatch = "the table's columns have changed: the log has another definition of column " + name
	}
	b.width++ // An event that is older than the column has a null.
	return b.width - 1
}

// compute completes and adds a computation of an SQL expression over the named columns, and returns its slot.
func (b *binding) compute(expression string, names []string, c computation) int {
	var columns, arrays, aliases string
	for i, name := range names {
		a := b.table.attribute(name)
		columns += fmt.Sprintf("v%d::%s%s AS %s, ", i, a.SQL, a.Collate, quote(name))
		arrays += fmt.Sprintf("unnest($%d::text[]), ", i+1)
		aliases += fmt.Sprintf("v%d, ", i)
	}
	c.query = fmt.Sprintf("SELECT %s FROM (SELECT %srunink_place FROM ROWS FROM (%sgenerate_series(1, $%d::int)) AS v(%srunink_place)) AS %s ORDER BY runink_place",
		expression, columns, arrays, len(names)+1, aliases, rowAlias)
	c.slot = b.width
	b.width++
	b.computations = append(b.computations, c)
	return c.slot
}

// markOmitted marks the computed values of an update whose inputs are all unchanged. It returns false if the update
// cannot be completed, because something depends on both a logged value and an omitted one.
func (b *binding) markOmitted(before, after tuple) bool {
	for _, c := range b.computations {
		if n := after.countOmitted(c.inputs); n > 0 && n < len(c.inputs) {
			return false
		} else if n > 0 {
			after[c.slot] = omitted
		}
	}
	added := b.valueSlots[len(b.encoder.columns):]
	if n := after.countOmitted(added); n > 0 && n < len(added) || after.countOmitted(b.keySlots) > 0 {
		return false
	}
	hasOldRow := b.byKey && before != nil && (b.unreadSlot < 0 || !after.differsFrom(before, b.keySlots))
	return hasOldRow || after.countOmitted(b.valueSlots) == 0
}

// evaluate fills the computed slots of changes, with one query for each computation.
func (b *binding) evaluate(ctx context.Context, conn *pgx.Conn, changes []change) error {
	for _, c := range b.computations {
		var rows []tuple
		add := func(row tuple) {
			if row != nil && !isOmitted(row[c.slot]) && (!c.keepsNulls || row[c.inputs[0]] != nil) {
				rows = append(rows, row)
			}
		}
		for _, x := range changes {
			add(x.after)
			if !b.byKey || c.slot == b.unreadSlot {
				add(x.before)
			}
		}
		if len(rows) == 0 {
			continue
		}
		var parameters [][]byte
		for _, slot := range c.inputs {
			parameters = append(parameters, textArray(rows, slot))
		}
		if err := forEachRow(ctx, conn, c.query, func(values [][]byte) error {
			rows[0][c.slot], rows = bytes.Clone(values[0]), rows[1:]
			return nil
		}, append(parameters, fmt.Append(nil, len(rows)))...); err != nil {
			return b.explain(err)
		}
	}
	return nil
}

// textArray formats one slot of at least one row as an array literal.
func textArray(rows []tuple, slot int) []byte {
	text := []byte{'{'}
	for _, row := range rows {
		if row[slot] == nil {
			text = append(text, "NULL,"...)
			continue
		}
		text = append(text, '"')
		for _, c := range row[slot] {
			if c == '"' || c == '\\' {
				text = append(text, '\\')
			}
			text = append(text, c)
		}
		text = append(text, `",`...)
	}
	return append(text[:len(text)-1], '}')
}

// checkExpressions fails if a partition generates a column differently from its table.
func (c *capture) checkExpressions(ctx context.Context, l *leaf) error {
	for _, name := range c.encoder.names() {
		if !c.table.partitioned || !c.table.attribute(name).Generated {
			continue
		}
		own, err := queryStrings(ctx, c.reader.conn, `SELECT pg_get_expr(adbin, adrelid)
			FROM pg_attrdef JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum WHERE adrelid = $1 AND attname = $2`, l.oid, name)
		if err != nil {
			return err
		}
		if !slices.Contains(own, c.expressions[name]) {
			return connector.Invalid("use a separate source for each partition", "partition %s has its own expression for the generated column %s", l.name(), name)
		}
	}
	return nil
}

// checkNulls fails if a row has a null in a column that was NOT NULL when the pipeline was compiled.
func (b *binding) checkNulls(row tuple) error {
	for _, i := range b.notNull {
		if row != nil && row[b.valueSlots[i]] == nil {
			return connector.Invalid("give the source a @contract in which the column is not required, and make the steps and sinks accept nulls",
				"column %s contains a null, but the pipeline was compiled for a NOT NULL column", b.encoder.columns[i].name)
		}
	}
	return nil
}
