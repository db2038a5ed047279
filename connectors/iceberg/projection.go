package iceberg

import (
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// projection says how to read a Parquet file as rows of the given fields.
type projection struct {
	fields  []field
	matches func(*field, *parquet.Column) bool
	// missing returns the value of a scalar field that the file lacks.
	missing func(*field) (parquet.Value, error)
	// keepsDigits makes the float 0.2 the double 0.2, which older tables hold for a database's real. Iceberg's own
	// promotion gives 0.20000000298023224.
	keepsDigits bool
}

// leafPlan says how to produce the values of one scalar field.
type leafPlan struct {
	path string
	typ  *dataType
	// column is the file's column. For a missing member of a struct, it is another member, whose levels show where
	// the struct occurs. It is nil for a missing top-level column.
	column   *parquet.Column
	convert  converter // nil if the field is missing
	constant parquet.Value
	// levels maps the file's definition levels to the field's. Higher levels are treated like the last one.
	levels        []int
	maxRepetition int
}

// forbidden is the level of a null in a required field.
const forbidden = -1

// plan returns the plans for the fields below a column. The last of levels is that at which the column is not null.
func (p *projection) plan(fields []field, parent *parquet.Column, prefix string, levels []int) (plans []leafPlan, err error) {
	kind, members := membersOf(parent)
	if kind != "struct" {
		levels = append(slices.Clone(levels), levels[len(levels)-1]+1)
	}
	for i := range fields {
		f, at := &fields[i], i
		if kind == "struct" {
			at = slices.IndexFunc(members, func(c *parquet.Column) bool { return p.matches(f, c) })
		}
		var more []leafPlan
		if at < 0 || at >= len(members) {
			more, err = p.planMissing(f, parent, prefix+f.Name, levels)
		} else {
			more, err = p.planPresent(f, members[at], prefix+f.Name, descend(levels, members[at].Optional(), f.Required))
		}
		if err != nil {
			return nil, err
		}
		plans = append(plans, more...)
	}
	return plans, nil
}

// descend returns the levels of a member, given those of its parent.
func descend(parent []int, optionalInFile, required bool) []int {
	levels, last := slices.Clone(parent), len(parent)-1
	null, present := parent[last], parent[last]+1
	if required {
		null, present = forbidden, parent[last]
	}
	if optionalInFile {
		return append(levels[:last], null, present)
	}
	return append(levels[:last], present)
}

func (p *projection) planPresent(f *field, c *parquet.Column, path string, levels []int) ([]leafPlan, error) {
	if !c.Leaf() {
		if kind, _ := membersOf(c); kind != f.Type.kind {
			return nil, errColumnType(path, kind, &f.Type)
		}
		return p.plan(f.Type.fields, c, path+".", levels)
	}
	from, err := storedTypeOf(c)
	if err != nil {
		return nil, err
	}
	convert := converterFor(from, &f.Type)
	if p.keepsDigits && from.kind == "float" && f.Type.kind == "double" {
		convert = widenDigits
	}
	if convert == nil || c.Repeated() {
		return nil, errColumnType(path, from.String(), &f.Type)
	}
	return []leafPlan{{path: path, typ: &f.Type, column: c, convert: convert, levels: levels, maxRepetition: c.MaxRepetitionLevel()}}, nil
}

func errColumnType(path, actual string, want *dataType) error {
	return connector.Invalid("convert the column with a cast step", "column %s has type %s, but the table has %s", path, actual, want)
}

func (p *projection) planMissing(f *field, parent *parquet.Column, path string, levels []int) ([]leafPlan, error) {
	l := leafPlan{path: path, typ: &f.Type, maxRepetition: parent.MaxRepetitionLevel()}
	if parent.Depth() > 0 {
		for l.column = parent; len(l.column.Columns()) > 0; {
			l.column = l.column.Columns()[0]
		}
	}
	var err error
	if l.constant, err = p.missing(f); err != nil {
		return nil, err
	}
	l.levels = descend(levels, l.constant.IsNull(), f.Required)[:len(levels)]
	return slices.Repeat([]leafPlan{l}, len(leavesOf(*f))), nil
}

// parseDefault parses one of a field's default values.
func parseDefault(f *field, text *string) (parquet.Value, error) {
	if text == nil {
		return parquet.Value{}, nil
	}
	v, err := f.Type.fromText(*text)
	if err != nil {
		return v, unsupported("the default value of the %s column %s", &f.Type, f.Name)
	}
	return v, nil
}

// appendTo converts one of the file's values, and appends it to a row as the given column.
func (l *leafPlan) appendTo(row parquet.Row, v parquet.Value, column int) (_ parquet.Row, err error) {
	last := len(l.levels) - 1
	repetition, definition := v.RepetitionLevel(), min(v.DefinitionLevel(), last)
	switch {
	case repetition > l.maxRepetition:
		return row, nil
	case l.levels[definition] == forbidden:
		return row, errNull(l.path)
	case definition < last:
	case l.convert == nil:
		v = l.constant
	default:
		if v, err = l.convert(v); err != nil {
			return row, errValue(l.path, l.typ)
		}
	}
	return append(row, v.Level(repetition, l.levels[definition], column)), nil
}

const valueHint = "filter or convert such values before the sink, or change the table's column"

func errNull(path string) error {
	return connector.Invalid(valueHint, "column %s is required, but has a null", path)
}

func errValue(path string, t *dataType) error {
	return connector.Invalid(valueHint, "column %s has a value that does not fit the type %s", path, t)
}
