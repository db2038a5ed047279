package infer

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// infiniteTimes recognizes a column that is text only because some of its times are infinite.
type infiniteTimes struct {
	finite   part // the type of the other values
	infinite int
	values   int // stops growing at the first value that is not a time
}

func isTimeType(typ string) bool { return typ == dateText || typ == localText || typ == "time" }

func (s *infiniteTimes) add(b []byte) {
	if s.finite.typ == "string" {
		return
	}
	if _, ok := types.InfinityNamed(string(b)); ok {
		s.infinite++
	} else if typ := typeOfText(b); isTimeType(typ) {
		s.finite.widen(typ)
	} else {
		s.finite.typ = "string"
		return
	}
	s.values++
}

func (s *infiniteTimes) merge(o *infiniteTimes) {
	s.finite.merge(&o.finite)
	s.infinite += o.infinite
	s.values += o.values
}

// HasInfiniteTimes reports whether the values of a column are all times, of which some are infinite.
func (t *Table) HasInfiniteTimes(column string) bool {
	s := t.notations[column]
	return s != nil && s.times.infinite > 0 && s.times.values == s.values
}

// adoptInfiniteTimes gives such a column the type of its finite values. It reports whether it did.
func (t *Table) adoptInfiniteTimes(f plan.Field) bool {
	isDeclared := t.declared[f.Name] || t.ReadOptions.Types[f.Name] != ""
	if f.Type != "string" || isDeclared || !t.HasInfiniteTimes(f.Name) {
		return false
	}
	shape := t.notations[f.Name].times.finite.shape()
	if shape.Type != "time" {
		return false
	}
	f.Type, f.Layout, f.Stored = shape.Type, shape.Layout, shape.Stored
	t.Retype(f, "")
	return true
}

// AdoptNanosecondInfinities makes a source read the extreme timestamps in nanoseconds as infinities, as DuckDB does.
func (t *Table) AdoptNanosecondInfinities() {
	if t.hasSchema && slices.ContainsFunc(t.Fields, func(f plan.Field) bool { return hasNanoseconds(f.Shape()) }) {
		t.ReadOptions.LogicalTypes = true
	}
}

func hasNanoseconds(s plan.Shape) bool {
	return s.Type == "time" && s.Storage().Unit == time.Nanosecond || slices.ContainsFunc(s.Of, hasNanoseconds)
}
