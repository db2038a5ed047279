package infer

import "github.com/runink/runink/internal/plan"

// Declare gives a column the type that its source declares. It must follow Complete.
func (t *Table) Declare(f plan.Field) {
	delete(t.markers, f.Name) // NaN is a value of a declared float.
	delete(t.notations, f.Name)
	t.declared[f.Name] = true
	t.Retype(f, "")
}
