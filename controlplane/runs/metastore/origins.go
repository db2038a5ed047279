package metastore

import (
	"cmp"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// A table records from which columns of other tables its own derive, at any distance. A mark that is added later thereby reaches
// the copies although the runs that made them, or the tables in between, are gone.

// Column is a column of a table, which has the name that a source would use. Its own name is normalized as by plan.NormalizeName.
type Column struct {
	Table string `json:"t"`
	Name  string `json:"c"`
}

// Origins holds, by the normalized name of a column, the columns from which it derives.
type Origins map[string][]Column

// derivation holds the origins of a table's latest version, and the further ones that a restore can bring back.
type derivation struct {
	Name
	Latest  Origins `json:"latest,omitempty"`
	Earlier Origins `json:"earlier,omitempty"`
}

const derivations barn.Table[derivation] = "/tableorigin/"

// OriginsIn returns the origins of a sink's columns in the sources of its plan. The columns in masked have none.
func OriginsIn(p *plan.Plan, sink *plan.Block, masked []string) Origins {
	o := Origins{}
	if len(p.ManagedTables(plan.KindSource)) == 0 {
		return o
	}
	for column, sources := range p.MarkSources(sink) {
		for _, from := range sources {
			if name := p.Find(from.Block).ManagedTable(); name != "" && !slices.Contains(masked, column) {
				o.add(plan.NormalizeName(column), Column{name, plan.NormalizeName(from.Field)})
			}
		}
	}
	return o
}

func (o Origins) add(column string, from ...Column) {
	all := slices.Concat(o[column], from)
	slices.SortFunc(all, func(a, b Column) int { return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Name, b.Name)) })
	o[column] = slices.Compact(all)
}

func union(all ...Origins) Origins {
	out := Origins{}
	for _, o := range all {
		for column, from := range o {
			out.add(column, from...)
		}
	}
	return out
}

func (o Origins) equal(other Origins) bool { return maps.EqualFunc(o, other, slices.Equal) }

// Marks returns the marks that the columns inherit. marksOf returns those of a table.
func (o Origins) Marks(marksOf func(table string) ([]plan.Field, error)) (inherited []plan.Field, err error) {
	byTable := map[string][]plan.Field{}
	for column, value := range mapsx.Sorted(o) { // Replicas must choose the same mask.
		for _, from := range value {
			marks, isKnown := byTable[from.Table]
			if !isKnown {
				if marks, err = marksOf(from.Table); err != nil {
					return nil, err
				}
				byTable[from.Table] = marks
			}
			if i := slices.IndexFunc(marks, func(f plan.Field) bool { return plan.NormalizeName(f.Name) == from.Name }); i >= 0 {
				inherited = append(inherited, plan.Field{Name: column, PII: marks[i].PII, Mask: marks[i].Mask})
				break
			}
		}
	}
	return inherited, nil
}

func (o Origins) currentMarks(r barn.Reader, herd string) ([]plan.Field, error) {
	return o.Marks(func(table string) ([]plan.Field, error) { return Marks(r, NameIn(herd, table), 0) })
}

// resolve adds the origins of the origins, and returns the marks that the direct ones have now. The distant ones have passed
// theirs on to those.
func (o Origins) resolve(r barn.Reader, herd string) (all Origins, inherited []plan.Field, err error) {
	all, upstream := union(o), map[string]Origins{}
	for column, direct := range o {
		for _, from := range direct {
			if _, isKnown := upstream[from.Table]; !isKnown {
				if upstream[from.Table], err = originsSeenFrom(r, herd, from.Table); err != nil {
					return nil, nil, err
				}
			}
			all.add(column, upstream[from.Table][from.Name]...)
		}
	}
	inherited, err = o.currentMarks(r, herd)
	return all, inherited, err
}

// originsSeenFrom returns the origins of a table under the names that they have in the herd of its reader.
func originsSeenFrom(r barn.Reader, reader, source string) (Origins, error) {
	n := NameIn(reader, source)
	o, err := OriginsOf(r, n)
	for _, columns := range o {
		for i, c := range columns {
			if from := NameIn(n.Herd, c.Table); from.Herd != reader {
				columns[i].Table = plan.InHerd(from.Herd, from.Table)
			} else {
				columns[i].Table = from.Table
			}
		}
	}
	return o, err
}

// OriginsOf returns the origins of a table's latest version.
func OriginsOf(r barn.Reader, n Name) (Origins, error) {
	d, _, err := derivations.Get(r, n.key())
	return d.Latest, err
}

// AllOriginsOf returns the origins of all versions of a table.
func AllOriginsOf(r barn.Reader, n Name) (Origins, error) {
	d, _, err := derivations.Get(r, n.key())
	return union(d.Latest, d.Earlier), err
}

// recordOrigins writes nothing for a commit that is like the last one.
func (n Name) recordOrigins(tx *barn.Tx, o Origins, replacesRows bool) error {
	d, _, err := derivations.Get(tx, n.key())
	if !replacesRows {
		o = union(d.Latest, o)
	}
	if err != nil || o.equal(d.Latest) {
		return err
	}
	if replacesRows {
		d.Earlier = union(d.Earlier, d.Latest)
	}
	return derivations.Put(tx, n.key(), derivation{n, o, d.Earlier})
}

// restoreOrigins assumes that any earlier version comes back, and returns the marks that its columns inherit.
func (n Name) restoreOrigins(tx *barn.Tx) ([]plan.Field, error) {
	d, _, err := derivations.Get(tx, n.key())
	if err != nil || len(d.Earlier) == 0 {
		return nil, err
	}
	if err := n.recordOrigins(tx, d.Earlier, false); err != nil {
		return nil, err
	}
	return d.Earlier.currentMarks(tx, n.Herd)
}

// AddMarks marks columns of a table, if it exists, and the columns that derive from them. It creates no version.
func AddMarks(tx *barn.Tx, n Name, marks []plan.Field) error {
	before, err := n.mark(tx, marks)
	if err != nil {
		return err
	}
	return n.spreadMarks(tx, before, marks)
}

// mark returns the table's previous schema.
func (n Name) mark(tx *barn.Tx, marks []plan.Field) (before table.Schema, _ error) {
	t, _, err := Find(tx, n)
	before, t.Schema = t.Schema, t.Schema.WithMarks(marks)
	if err != nil || len(t.Schema.Marks()) == len(before.Marks()) {
		return before, err
	}
	if t.Layout == nil && t.Definition == nil { // The version may be restored after another has withdrawn the mark.
		v, err := t.version(tx, t.Latest)
		v.Schema = &t.Schema
		if err := cmp.Or(err, versions.Put(tx, t.versionKey(t.Latest), v)); err != nil {
			return before, err
		}
	}
	return before, tables.Put(tx, n.key(), t)
}

// spreadMarks passes on those marks that the table's previous schema lacked. Only then does it visit the other tables.
func (n Name) spreadMarks(tx *barn.Tx, before table.Schema, marks []plan.Field) error {
	added := slicesx.Without(marks, func(f plan.Field) bool { return plan.FieldIndex(before.Marks(), f.Name) >= 0 })
	if len(added) == 0 {
		return nil
	}
	all, err := derivations.List(tx, "")
	if err != nil {
		return err
	}
	for _, d := range all {
		inherited, err := d.Latest.Marks(func(table string) ([]plan.Field, error) {
			if NameIn(d.Herd, table) != n {
				return nil, nil
			}
			return added, nil
		})
		if err == nil && len(inherited) > 0 {
			_, err = d.mark(tx, inherited)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
