package format

import (
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

// ForTableFile returns the source for reading one file of a table.
func (s *Source) ForTableFile(t *connector.TableSchema, f *connector.DataFile) *Source {
	out := *s
	out.Table, out.Constants = t, f.Constants
	return &out
}

// BindTable is like Bind, for the columns of a table. Without a contract, every column must still be in the table,
// because a renamed column would otherwise turn into nulls.
func (s *Source) BindTable(t *connector.TableSchema) (index []int, notes []string, err error) {
	const op = "read table"
	names := make([]string, len(t.Fields))
	for i, f := range t.Fields {
		names[i] = f.Name
	}
	for _, c := range s.Columns {
		if s.Sampled != nil && !c.Unused && !slices.Contains(names, c.Name) {
			return nil, nil, errs.E(errs.Invalid, op, "column %q was renamed or dropped; the table now has %s", c.Name, Quote(names)).
				WithHint("compile the pipeline again, or mark the column as optional in a contract")
		}
	}
	return s.Bind(op, names)
}
