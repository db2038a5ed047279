package infer

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	filecolumns "github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
)

// Listed returns the columns of a connector's table, which come from its metadata. The result needs no Complete.
func Listed(l *connector.Listing, formatName string, opts plan.ReadOptions) (*Table, error) {
	found := &format.Table{Total: l.Rows()}
	for i := range l.Table.Fields {
		f := &l.Table.Fields[i]
		k, err := filecolumns.TableKind(f)
		if err != nil {
			found.Notes = append(found.Notes, format.Warningf("column %q is skipped because it %v, which this version cannot read", f.Name, err))
			continue
		}
		field := k.Field(f.Name)
		field.Nullable = !f.Required
		found.Fields = append(found.Fields, field)
	}
	if len(found.Fields) == 0 {
		return nil, errs.E(errs.Invalid, "read table", "the table has no columns that this version can read")
	}
	t := withSchema(found, formatName, opts)
	t.Listed = true
	return t, t.applyTypes(opts.Types)
}
