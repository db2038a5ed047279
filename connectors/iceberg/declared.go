package iceberg

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/sdk/connector"
)

// Iceberg has no intervals, enums or JSON. A sink writes them as strings, and records each type in a table property,
// from which a source restores it. The property is named after the field's ID, so that it survives a rename.
func typeProperty(id int) string { return "runink.type." + strconv.Itoa(id) }

// target is a field of the table, with the type that the pipeline writes to it.
type target struct {
	field
	column   connector.Column // the sink's column that contains the values
	declared types.Type
}

// targetsOf pairs the sink's columns with fields, and then their parts for as long as both sides are nested.
func targetsOf(fields []field, columns []connector.Column) (targets []target) {
	for _, c := range columns {
		declared, err := types.ParseType(c.Declared)
		i := indexOfName(fields, c.Name)
		if i >= 0 && err == nil && c.Type != "duration" { // A duration is declared as an interval, but has other text.
			targets = append(targets, target{fields[i], c, declared}.leaves()...)
		}
	}
	return targets
}

func (t target) leaves() (leaves []target) {
	if !t.Type.nested() || !t.declared.IsNested() {
		return []target{t}
	}
	for i, part := range t.declared.Members() {
		if t.declared.Kind == types.StructKind {
			i = indexOfName(t.Type.fields, part.Name)
		}
		if i >= 0 && i < len(t.Type.fields) {
			leaves = append(leaves, target{t.Type.fields[i], t.column, part.Type}.leaves()...)
		}
	}
	return leaves
}

func (t target) losesType() bool {
	isJSONColumn := t.column.Declared == types.JSON.String() // A source cannot restore JSON inside a nested value.
	return t.Type.kind == "string" && (t.declared == types.Interval || t.declared.Kind == types.EnumKind || isJSONColumn)
}

// typeProperties returns the properties that must change. The fields up to lastOldID may already have values of
// any type, so they only gain the new labels of an enum.
func typeProperties(targets []target, current map[string]string, lastOldID int) map[string]string {
	changed := map[string]string{}
	for _, t := range targets {
		old, err := types.ParseType(current[typeProperty(t.ID)])
		if t.losesType() && (t.ID > lastOldID || err == nil && gainsLabels(old, t.declared)) {
			changed[typeProperty(t.ID)] = t.declared.String()
		}
	}
	return changed
}

func gainsLabels(old, t types.Type) bool {
	before, after := stored.Shape(old), stored.Shape(t)
	return old != t && before.IsEnum() && before.MergeStored(&after.Field) == after.Stored
}

// checkUpgrade refuses the values that the table holds in another form. It names all such columns, so that one
// edit of the pipeline is enough.
func (t *table) checkUpgrade(ctx context.Context, e connector.Endpoint) error {
	if !e.Usage.KeepsTypes {
		return nil
	}
	var problems, steps []string
	for _, x := range targetsOf(t.fields(), e.Columns) {
		differs, err := t.hasOtherForm(ctx, x)
		if err != nil {
			return err
		}
		if differs {
			problems = append(problems, x.column.Name+" is "+x.column.Declared)
			steps = append(steps, x.remedy())
		}
	}
	if problems == nil {
		return nil
	}
	hint := "write to a new table"
	if !slices.Contains(steps, "") {
		hint += ", or put these steps before the sink: " + strings.Join(steps, ", ")
	}
	return connector.Invalid(hint, "the table holds some columns in another form: %s", strings.Join(slices.Compact(problems), ", "))
}

var convertToString = []types.Kind{types.TextKind, types.EnumKind, types.JSONKind, types.UUIDKind, types.TimeKind}

func (t *table) hasOtherForm(ctx context.Context, x target) (bool, error) {
	switch {
	case x.declared != types.Interval:
		return x.Type.kind == "string" && !slices.Contains(convertToString, x.declared.Kind), nil
	case x.Type.kind == "string" && t.Properties[typeProperty(x.ID)] == "":
		return t.hasDurations(ctx, x.ID)
	}
	return x.Type.kind == "fixed", nil
}

// remedy returns the step that gives a whole column the table's form, if there is one.
func (t target) remedy() string {
	switch {
	case t.Type.kind != "string" || t.column.Declared != t.declared.String():
		return ""
	case t.declared == types.Interval:
		return fmt.Sprintf(`@step("cast", %s=duration)`, t.column.Name)
	}
	return fmt.Sprintf(`@step("derive", %[1]s="string(%[1]s)")`, t.column.Name)
}

var errFound = errors.New("found")

// hasDurations reports whether a string column has texts such as 2.5s, which sort before those of intervals.
func (t *table) hasDurations(ctx context.Context, id int) (bool, error) {
	err := t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
		if least := f.LowerBoundValues()[id]; len(least) > 0 && bytes.IndexByte([]byte("-0123456789"), least[0]) >= 0 {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}
