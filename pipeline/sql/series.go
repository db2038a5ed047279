package sql

import (
	"cmp"
	"math/big"
	"slices"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// series has one column, which numbers its rows from 0.
type series struct {
	number *column
	rows   int64
	at     offset
}

func (*series) isRelation() {}

func (b *binder) series(at offset, rows int64) *series {
	b.countRelation(at)
	return &series{&column{hint: "number", typ: types.Int64}, rows, at}
}

// oneRow returns a relation with exactly one row.
func (b *binder) oneRow(at offset) relation { return b.series(at, 1) }

// packRows returns the inputs of a union that has the rows of VALUES. Constant rows share an input, whose expressions
// choose by the row's number, because a step for each row would be slow to compile.
func (b *binder) packRows(at offset, rows [][]*scalar) (inputs []relation, packed [][]*scalar) {
	const maxRows, maxSize = 128, 20
	perInput := maxRows
	for _, row := range rows {
		if len(row) != len(rows[0]) || slices.ContainsFunc(row, func(v *scalar) bool { return !v.constant || v.size > maxSize }) {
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
		var values []*scalar
		for _, row := range rows {
			values = append(values, row[k])
		}
		values, _ = unify(at, "VALUES", values...)
		for i, chunk := range slices.Collect(slices.Chunk(values, perInput)) {
			packed[i] = append(packed[i], pick(columnRef(inputs[i].(*series).number, at), 0, chunk))
		}
	}
	return inputs, packed
}

// pick returns values[number-first], by a binary search.
func pick(number *scalar, first int, values []*scalar) *scalar {
	half := len(values) / 2
	if half == 0 {
		return values[0]
	}
	return choose(compare(number.at, "<", number, intLiteral(int64(first+half), number.at)), pick(number, first, values[:half]), pick(number, first+half, values[half:]))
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
		args = []*scalar{intLiteral(0, at), args[0]}
	}
	s := b.series(at, 0)
	var value *scalar
	if ofTimes {
		typ := types.Timestamp
		if args[0].typ.Zoned || args[1].typ.Zoned {
			typ = types.TimestampTZ
		}
		value = s.ofTimes(cast(at, args[0], typ), cast(at, args[1], typ), every, name != "range").as(typ)
	} else {
		step := append(args, intLiteral(1, at))[2]
		s.count(seriesInteger(args[0]), seriesInteger(args[1]), seriesInteger(step), name != "range")
		value = callAs(at, "$nth_integer", types.Int64, args[0], columnRef(s.number, at), step)
	}
	rel, columns := extend(s, value)
	return query{rel: rel, outputs: []output{{name: name, column: columns[0]}}}
}

// ofTimes sets the length of a series of times, and returns its values.
func (s *series) ofTimes(start, end *scalar, every interval, inclusive bool) *scalar {
	const shortestMonth = 28
	from, to, number := seriesTime(start), seriesTime(end), columnRef(s.number, s.at)
	if every.months == 0 && every.rest%time.Second == 0 {
		seconds := int64(every.rest / time.Second)
		s.count(from.Unix(), to.Unix(), seconds, inclusive)
		return callAs(s.at, "$nth_second", types.Timestamp, intLiteral(from.Unix(), s.at), number, intLiteral(seconds, s.at))
	}
	if every.months <= 0 || every.rest != 0 || from.Day() > shortestMonth {
		refuse(s.at, "use whole seconds, or add months to one of the first 28 days", "a series with this interval")
	}
	months := 12*(to.Year()-from.Year()) + int(to.Month()-from.Month())
	last := from.AddDate(0, months, 0)
	s.count(0, int64(months), every.months, last.Before(to) || inclusive && last.Equal(to))
	return callAs(s.at, "$nth_month", types.Timestamp, intLiteral(from.Unix(), s.at), number, intLiteral(every.months, s.at))
}

// count sets the length of the series to the number of steps from start to end.
func (s *series) count(start, end, step int64, inclusive bool) {
	if step == 0 {
		fail(s.at, seriesHint, "the step of a series cannot be zero")
	}
	span := new(big.Int).Sub(big.NewInt(end), big.NewInt(start))
	if span.Sign() != 0 && span.Sign() > 0 != (step > 0) {
		return
	}
	if span.BitLen() > 62 {
		fail(s.at, "use a smaller range", "the series is too long")
	}
	if s.rows = span.Int64() / step; inclusive || span.Int64()%step != 0 {
		s.rows++
	}
}

func seriesInteger(s *scalar) int64 { return seriesArgument(s, isInteger(s.typ)) }

func seriesTime(s *scalar) time.Time { return time.Unix(seriesArgument(s, s.typ.HasDate()), 0).UTC() }

// seriesArgument evaluates a constant whose value is one word.
func seriesArgument(s *scalar, hasRightType bool) int64 {
	word, ok := evaluateWord(s)
	if !ok || !hasRightType {
		refuse(s.at, seriesHint, "this argument of a series")
	}
	return word
}

// isConstantSeries reports whether the length of a series is known before the run.
func (b *binder) isConstantSeries(f *syntax.Call, outer *scope, with *withQuery) bool {
	e := &exprBinder{binder: b, scope: &scope{outer: outer}, with: with, clause: "FROM"}
	return !slices.ContainsFunc(e.bindAll(f.Args), func(s *scalar) bool { return !isKnownValue(s) })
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
