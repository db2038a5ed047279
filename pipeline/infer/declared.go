package infer

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/spell"
	"github.com/runink/runink/pipeline/format"
)

// Typed is the types= value for a struct whose members should keep their types from the file.
const Typed = "struct"

// applyTypes applies the column types that the source declares in types=.
func (t *Table) applyTypes(types map[string]string) error {
	t.ReadOptions.Types = nil
	for _, name := range slices.Sorted(maps.Keys(types)) {
		f := t.findField(name)
		if f == nil {
			if err := t.addUnsampledColumn(name); err != nil {
				return err
			}
			f = t.findField(name)
		}
		if types[name] == Typed && (f.Type != "json" || f.Stored == "") {
			return errs.E(errs.Invalid, "apply types=", "column %q is not a struct, map or list in a file with a schema", name).WithHint("convert values inside JSON with int(…) or float(…)")
		}
		t.Retype(fieldOfType(*f, types[name]), types[name])
	}
	return nil
}

// addUnsampledColumn adds a column that only types= names. It returns an error if no row can have that column.
func (t *Table) addUnsampledColumn(name string) error {
	var names []string
	for _, f := range t.Fields {
		names = append(names, f.Name)
	}
	hint := "the columns are " + format.Quote(names)
	suggestion := spell.Nearest(name, names)
	if suggestion != "" {
		hint = fmt.Sprintf("did you mean %q?", suggestion)
	}
	if t.SampledAll || len(t.declared) > 0 || t.header != nil && !slices.Contains(t.header, name) {
		return errs.E(errs.Invalid, "apply types=", "column %q not found in the file", name).WithHint("%s", hint)
	}
	if suggestion != "" {
		t.warn("types= adds column %q, which no sampled row has; %s", name, hint)
	}
	t.Fields = append(t.Fields, plan.Field{Name: name, Type: "string", Nullable: true})
	for i := range t.Rows {
		t.Rows[i] = append(t.Rows[i], nil)
	}
	return nil
}

// fieldOfType returns f with the type typ, in the syntax of types=: a plan type, "date", "interval", or "time"
// followed by a layout.
func fieldOfType(f plan.Field, typ string) plan.Field {
	typ, layout, _ := strings.Cut(typ, " ")
	switch {
	case typ == Typed:
		f.TypedMembers = true
	case typ == plan.Interval:
		f = plan.Field{Name: f.Name, Type: "string", Stored: plan.Interval, Nullable: f.Nullable}
	case layout != "":
		f.Type, f.Layout, f.Stored = "time", layout, ""
	case typ == "date" && (f.Type != "time" || f.Layout == ""):
		f.Type, f.Layout, f.Stored = "time", time.DateOnly, ""
	case typ != "date" && typ != f.Type:
		f = plan.Field{Name: f.Name, Type: typ, Nullable: f.Nullable}
	}
	return f
}

// Retype replaces the column that has the same name as newField. If declared is not "", it is recorded as the
// column's entry in plan.TableOptions.Types.
func (t *Table) Retype(newField plan.Field, declared string) {
	f := t.findField(newField.Name)
	if f.Type == "string" && newField.Type != "string" { // null markers and blank strings were ordinary values in a text column, but become missing values in the new type
		for word := range t.markers[f.Name] {
			t.ReadOptions.InferredNullMarkers, newField.Nullable = union(t.ReadOptions.InferredNullMarkers, []string{word}), true
		}
		newField.Nullable = newField.Nullable || t.hasEmpty[f.Name]
	}
	if _, isUntidy := t.tidyTypes[f.Name]; isUntidy && newField.Type != "string" && newField.Type != "json" {
		t.tidyTypes[f.Name] = newField // Tidy still decides whether blanks are allowed.
	} else {
		delete(t.tidyTypes, f.Name)
	}
	*f = newField
	if declared != "" {
		t.ReadOptions.Types = maps.Clone(t.ReadOptions.Types)
		if t.ReadOptions.Types == nil {
			t.ReadOptions.Types = map[string]string{}
		}
		t.ReadOptions.Types[f.Name] = declared
	}
	delete(t.valueless, f.Name)
	t.numericText = slices.DeleteFunc(t.numericText, func(name string) bool { return name == f.Name })
	t.dropTextWarnings(f.Name)
}
