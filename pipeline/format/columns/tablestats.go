package columns

import (
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/connector"
)

// Known is what is known about a column of a file before the file is opened. The zero value knows nothing.
type Known struct {
	Value   *vector.Vector // one row, if all rows have that value
	Bounds  *vector.Vector // see vector.Bounds
	NoNulls bool
	Bucket  Bucket
}

// TableStatistics interprets what a table's metadata says about a source's columns, by name.
type TableStatistics map[string]tableColumn

type tableColumn struct {
	id         int
	kind       Kind
	keepsNulls bool
}

// NewTableStatistics covers the columns whose values the source does not change.
func NewTableStatistics(src *format.Source, t *connector.TableSchema) TableStatistics {
	index, _, err := src.BindTable(t)
	if err != nil || len(src.ReadOptions.Null) > 0 { // The reader reports the error.
		return nil
	}
	s := TableStatistics{}
	for i, c := range src.Columns {
		if index[i] < 0 {
			continue
		}
		f := &t.Fields[index[i]]
		k, err := TableKind(f)
		if to := FormOf(c.Field.Type); err == nil && !k.Nested && (k.Form == to || k.Form.Family == "int" && to == FormOf("int64")) {
			s[c.Name] = tableColumn{f.ID, k, c.Null && c.Field.Default == nil}
		}
	}
	return s
}

// Of returns what is known about a column in one file. It ignores values that do not parse.
func (s TableStatistics) Of(file *connector.DataFile, name string) Known {
	c, ok := s[name]
	if !ok {
		return Known{}
	}
	if value, constant := file.Constants[c.id]; constant {
		if value == nil && !c.keepsNulls {
			return Known{}
		}
		return Known{Value: c.vectorOf(value), Bounds: c.bounds(value, value), NoNulls: value != nil}
	}
	at := slices.IndexFunc(file.Bounds, func(b connector.Bounds) bool { return b.ID == c.id })
	if at < 0 || !c.keepsNulls && !file.Bounds[at].NoNulls {
		return Known{}
	}
	b := file.Bounds[at]
	return Known{Bounds: c.bounds(b.Min, b.Max), NoNulls: b.NoNulls, Bucket: c.bucket(b)}
}

func (c *tableColumn) bounds(low, high *string) *vector.Vector {
	// A bound that was cut inside a character arrives with a replacement character. Writers disagree on the order of UUIDs.
	if low == nil || high == nil || strings.ContainsRune(*low+*high, utf8.RuneError) || c.kind.Stored == plan.UUID {
		return nil
	}
	v := c.vectorOf(low, high)
	if v == nil || v.Kind == vector.Float && (math.IsNaN(v.Float(0)) || math.IsNaN(v.Float(1))) || vector.CompareValues(v, 0, v, 1, false) > 0 {
		return nil
	}
	return v
}

func (c *tableColumn) vectorOf(texts ...*string) *vector.Vector {
	v := &vector.Vector{}
	v.Reset(vector.TypeOf(c.kind.Type).Kind, len(texts))
	for i, text := range texts {
		if text == nil {
			v.SetNull(i)
			continue
		}
		value, err := c.kind.ParseTableValue(*text)
		if err != nil {
			return nil
		}
		v.SetValue(i, value)
	}
	return v
}
