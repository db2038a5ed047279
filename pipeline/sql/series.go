package sql

import (
	"cmp"
	"math/big"
	"slices"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

func (b *binder) series(at offset, rows int64) *logical.Series {
	b.countRelation(at)
	return &logical.Series{Number: &logical.Column{Hint: "number", Type: types.Int64}, Rows: rows, At: at}
}

// oneRow returns a relation with exactly one row.
func (b *binder) oneRow(at offset) logical.Relation { return b.series(at, 1) }

// packRows returns the inputs of a union that has the rows of VALUES. Constant rows share an input, whose expressions
// choose by the row's number, because a step for each row would be slow to compile.
func (b *binder) packRows(at offset, rows [][]*logical.Expr) (inputs []logical.Relation, packed [][]*logical.Expr) {
	const maxRows, maxSize = 128, 20
	perInput := maxRows
	for _, row := range rows {
		if len(row) != len(rows[0]) || slices.ContainsFunc(row, func(v *logical.Expr) bool { return !v.Constant || v.Size > maxSize }) {
			perInput = 1
		}
	}
	if perInput == 1 {
		for range rows {
			inputs = append(inputs, b.oneRow(at))
		}
		return inputs, rows
	}
	for chunk := range slices.Chunk(rows, perInput) {
		inputs, packed = append(inputs, b.series(at, int64(len(chunk)))), append(packed, nil)
	}
	for k := range rows[0] {
		var values []*logical.Expr
		for _, row := range rows {
			values = append(values, row[k])
		}
		values, _ = unify(at, "VALUES", values...)
		for i, chunk := range slices.Collect(slices.Chunk(values, perInput)) {
			packed[i] = append(packed[i], pick(logical.ColumnRef(inputs[i].(*logical.Series).Number, at), 0, chunk))
		}
	}
	return inputs, packed
}

// pick returns values[number-first], by a binary search.
func pick(number *logical.Expr, first int, values []*logical.Expr) *logical.Expr {
	half := len(values) / 2
	if half == 0 {
		return values[0]
	}
	return choose(compare(number.At, "<", number, logical.IntLiteral(int64(first+half), number.At)), pick(number, first, values[:half]), pick(number, first+half, values[half:]))
}

const seriesHint = "write constants, as in generate_series(1, 10) or generate_series(DATE '2025-01-01', DATE '2025-12-31', INTERVAL '1 day')"

// generateSeries binds generate_series, or range, which excludes the end.
func (b *binder) generateSeries(f *syntax.Call, outer *scope) query {
	at, name, nodes := f.Pos(), f.Name, f.Args
	if len(nodes) == 0 || len(nodes) > 3 {
		fail(at, seriesHint, "wrong number of arguments for %s", name)
	}
	every, ofTimes := intervalLiteral(nodes[len(nodes)-1])
	if ofTimes = ofTimes && len(nodes) == 3; ofTimes {
		nodes = nodes[:2]
	}
	args := (&exprBinder{binder: b, scope: &scope{outer: outer}, clause: "FROM"}).bindAll(nodes)

	if len(args) == 1 {
		args = []*logical.Expr{logical.IntLiteral(0, at), args[0]}
	}
	s := b.series(at, 0)
	var value *logical.Expr
	if ofTimes {
		typ := types.Timestamp
		if args[0].Type.Zoned || args[1].Type.Zoned {
			typ = types.TimestampTZ
		}
		value = seriesOfTimes(s, cast(at, args[0], typ), cast(at, args[1], typ), every, name != "range").As(typ)
	} else {
		step := append(args, logical.IntLiteral(1, at))[2]
		countSteps(s, seriesInteger(args[0]), seriesInteger(args[1]), seriesInteger(step), name != "range")
		value = callAs(at, "$nth_integer", types.Int64, args[0], logical.ColumnRef(s.Number, at), step)
	}
	rel, columns := logical.Extend(s, value)
	return query{rel: rel, outputs: []output{{name: name, column: columns[0]}}}
}

// seriesOfTimes sets the length of a series of times, and returns its values.
func seriesOfTimes(s *logical.Series, start, end *logical.Expr, every logical.Interval, inclusive bool) *logical.Expr {
	const shortestMonth = 28
	from, to, number := seriesTime(start), seriesTime(end), logical.ColumnRef(s.Number, s.At)
	if every.Months == 0 && every.Rest%time.Second == 0 {
		seconds := int64(every.Rest / time.Second)
		countSteps(s, from.Unix(), to.Unix(), seconds, inclusive)
		return callAs(s.At, "$nth_second", types.Timestamp, logical.IntLiteral(from.Unix(), s.At), number, logical.IntLiteral(seconds, s.At))
	}
	if every.Months <= 0 || every.Rest != 0 || from.Day() > shortestMonth {
		refuse(s.At, "use whole seconds, or add months to one of the first 28 days", "a series with this interval")
	}
	months := 12*(to.Year()-from.Year()) + int(to.Month()-from.Month())
	last := from.AddDate(0, months, 0)
	countSteps(s, 0, int64(months), every.Months, last.Before(to) || inclusive && last.Equal(to))
	return callAs(s.At, "$nth_month", types.Timestamp, logical.IntLiteral(from.Unix(), s.At), number, logical.IntLiteral(every.Months, s.At))
}

// countSteps sets the length of the series to the number of steps from start to end.
func countSteps(s *logical.Series, start, end, step int64, inclusive bool) {
	if step == 0 {
		fail(s.At, seriesHint, "the step of a series cannot be zero")
	}
	span := new(big.Int).Sub(big.NewInt(end), big.NewInt(start))
	if span.Sign() != 0 && span.Sign() > 0 != (step > 0) {
		return
	}
	if span.BitLen() > 62 {
		fail(s.At, "use a smaller range", "the series is too long")
	}
	if s.Rows = span.Int64() / step; inclusive || span.Int64()%step != 0 {
		s.Rows++
	}
}

func seriesInteger(s *logical.Expr) int64 { return seriesArgument(s, logical.IsInteger(s.Type)) }

func seriesTime(s *logical.Expr) time.Time {
	seconds := seriesArgument(s, s.Type.HasDate())
	if types.AreInfinite(seconds) {
		fail(s.At, seriesHint, "the bounds of a series must be finite")
	}
	return time.Unix(seconds, 0).UTC()
}

// seriesArgument evaluates a constant whose value is one word.
func seriesArgument(s *logical.Expr, hasRightType bool) int64 {
	word, ok := logical.EvaluateWord(s)
	if !ok || !hasRightType {
		refuse(s.At, seriesHint, "this argument of a series")
	}
	return word
}

// isConstantSeries reports whether the length of a series is known before the run.
func (b *binder) isConstantSeries(f *syntax.Call, outer *scope, with *withQuery) bool {
	e := &exprBinder{binder: b, scope: &scope{outer: outer}, with: with, clause: "FROM"}
	if len(f.Args) == 3 && isString(f.Args[2]) { // The overloads of the function decide whether the step is an interval.
		return false
	}
	return !slices.ContainsFunc(e.bindAll(f.Args), func(s *logical.Expr) bool { return !logical.IsKnownValue(s) })
}

// asUnnest returns a series as the elements of a list.
func asUnnest(f *syntax.TableFunction) *syntax.TableFunction {
	name := f.Call.Name
	u := *f
	u.Call = &syntax.Call{At: f.Call.At, Name: "unnest", Args: []syntax.Expr{f.Call}}
	u.As = cmp.Or(f.As, name)
	if name == "range" && u.Columns == nil {
		u.Columns = []string{name}
	}
	return &u
}
