package iceberg

import (
	"cmp"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/sdk/connector"
)

// With added_columns=, a PostgreSQL source puts the columns that its table gains into one JSON column, the carrier:
//
//	{"note": {"type": "text", "value": "fragile"}}
//
// An input file presents them as columns of its own.

// carriedValue is a member of the carrier. The type and the value are in PostgreSQL's text format.
type carriedValue struct {
	name  string
	Type  string  `json:"type"`
	Value *string `json:"value"`
}

func parseCarrier(v parquet.Value) (values []carriedValue, err error) {
	isObject := v.IsNull() || rawjson.Members(v.ByteArray(), func(name, value []byte) bool {
		var c carriedValue
		err = errors.Join(json.Unmarshal(name, &c.name), json.Unmarshal(value, &c))
		values = append(values, c)
		return err == nil
	})
	if !isObject || err != nil || slices.ContainsFunc(values, func(c carriedValue) bool { return c.Type == "" }) {
		return nil, connector.InvalidField(optionAddedColumns, "pass the source's column on unchanged", "a value does not describe added columns")
	}
	return values, nil
}

var (
	typeModifier  = regexp.MustCompile(`\(\d+\)`)
	postgresKinds = map[string]string{
		"boolean": "boolean", "smallint": "long", "integer": "long", "bigint": "long", "oid": "long", "xid": "long",
		"real": "double", "double precision": "double",
		"date": "date", "timestamp without time zone": "timestamp", "timestamp with time zone": "timestamptz",
	}
)

func (c *carriedValue) dataType() dataType {
	if digits, ok := strings.CutPrefix(c.Type, "numeric"); ok && strings.HasSuffix(digits, ")") {
		if t, err := parseType("decimal" + digits); err == nil {
			return t
		}
	}
	return dataType{kind: cmp.Or(postgresKinds[typeModifier.ReplaceAllString(c.Type, "")], "string")}
}

// as converts the value for a column of the table.
func (c *carriedValue) as(f *field) (parquet.Value, error) {
	if c.Value == nil {
		return parquet.Value{}, nil
	}
	text := *c.Value
	switch t := &f.Type; {
	case t.nested():
		return parquet.Value{}, errColumnType(f.Name, "string", t)
	case c.Type == "bytea" && t.kind != "string":
		text = strings.TrimPrefix(text, `\x`)
	case t.isTimestamp():
		text = strings.TrimSuffix(strings.Replace(text, " ", "T", 1), "+00") // The source's session is in UTC.
		if strings.HasPrefix(t.kind, "timestamptz") {
			text += "Z"
		}
	}
	v, err := f.Type.fromText(text)
	if err != nil {
		return v, errValue(f.Name, &f.Type)
	}
	return v, nil
}

// findCarried finds the columns in a file's carrier.
func (f *inputFile) findCarried(carrier string) error {
	own, err := f.fields(0)
	if err != nil {
		return err
	}
	f.carrier = carrier
	seen := map[[2]string]bool{}
	return f.scanOwn([]field{textField(carrier)}, allExcept(nil), func(_ int64, row parquet.Row) error {
		values, err := parseCarrier(row[0])
		for _, c := range values {
			if seen[[2]string{c.name, c.Type}] {
				continue
			}
			if indexOfName(own, c.name) >= 0 {
				return connector.Invalid("rename the pipeline's column", "the source has added column %s, which the rows already have", c.name)
			}
			seen[[2]string{c.name, c.Type}] = true
			f.carried = new(evolution).merge(f.carried, []field{{Name: c.name, Type: c.dataType()}}, "")
		}
		return err
	})
}

// scan is like scanOwn, but also reads the carried columns.
func (f *inputFile) scan(fields []field, s selection, visit rowFunc) error {
	read, leafOf := append(slices.Clone(fields), textField(f.carrier)), map[string]int{}
	var carried []field
	for i, x := range fields {
		if indexOfName(f.carried, x.Name) >= 0 {
			read[i].Required = false
			carried, leafOf[x.Name] = append(carried, x), len(leavesOf(fields[:i]...))
		}
	}
	if len(carried) == 0 {
		return f.scanOwn(fields, s, visit)
	}
	return f.scanOwn(read, s, func(position int64, row parquet.Row) error {
		values, err := parseCarrier(row[len(row)-1])
		for i := 0; i < len(carried) && err == nil; i++ {
			leaf := leafOf[carried[i].Name]
			err = setCarried(&row[slices.IndexFunc(row, func(v parquet.Value) bool { return v.Column() == leaf })], &carried[i], values)
		}
		if err != nil {
			return s.invalid(position, err)
		}
		return visit(position, row[:len(row)-1])
	})
}

// setCarried replaces a column's default value, unless the row is older than the column.
func setCarried(cell *parquet.Value, f *field, values []carriedValue) (err error) {
	v, level := *cell, 0
	if i := slices.IndexFunc(values, func(c carriedValue) bool { return c.name == f.Name }); i >= 0 {
		if v, err = values[i].as(f); err != nil {
			return err
		}
	}
	switch {
	case v.IsNull() && f.Required:
		return errNull(f.Name)
	case !v.IsNull() && !f.Required:
		level = 1
	}
	*cell = v.Level(0, level, cell.Column())
	return nil
}

func (in input) carries(column string) bool {
	return slices.ContainsFunc(in, func(f inputFile) bool { return indexOfName(f.carried, column) >= 0 })
}
