package infer

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format"
	filecolumns "github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
)

// Listed returns the columns of a connector's table, which come from its metadata. The result needs no Complete.
func Listed(l *connector.Listing, formatName string, opts plan.ReadOptions) (*Table, error) {
	found := &format.Table{Total: l.Rows(), Shapes: map[string]string{}}
	for i := range l.Table.Fields {
		f := &l.Table.Fields[i]
		k, err := filecolumns.TableKind(f)
		if err != nil {
			found.Notes = append(found.Notes, format.Warningf("column %q is skipped because it %v, which this version cannot read", f.Name, err).About(format.Unreadable, f.Name))
			continue
		}
		field := k.Field(f.Name)
		field.Nullable = !f.Required
		found.Fields = append(found.Fields, field)
		shape := declaredShape(field.Shape(), f)
		if shape.Stored == plan.Interval { // A table has the spellings of its sources.
			shape.Stored = plan.IntervalText
		}
		found.Shapes[f.Name] = shape.String()
	}
	if len(found.Fields) == 0 {
		return nil, errs.E(errs.Invalid, "read table", "the table has no columns that this version can read")
	}
	t := withSchema(found, formatName, opts)
	t.Listed = true
	return t, t.applyTypes(opts.Types)
}

// declaredShape gives the strings in the shape of a table's field their declared types. It modifies the parts of s.
func declaredShape(s plan.Shape, f *connector.Field) plan.Shape {
	if t, err := types.ParseType(f.Declared); err == nil && s.Type == "string" {
		declared := stored.Shape(t)
		declared.Name = s.Name
		return declared
	}
	if s.Type != f.Type || len(s.Of) != len(f.Fields) { // A map with nested keys is read as a list.
		return s
	}
	for i := range s.Of {
		s.Of[i] = declaredShape(s.Of[i], &f.Fields[i])
	}
	return s
}
