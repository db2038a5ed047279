package worker

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
)

const days = 8

func dayOf(n int) time.Time { return time.Date(2026, 3, 1+n, 0, 0, 0, 0, time.UTC) }

// randomCondition returns a condition on the columns at and n. isPlain is true if it only compares at with constants.
func randomCondition(r *rand.Rand, typ string, depth int) (text string, isPlain bool) {
	constant := func() string {
		at := dayOf(r.IntN(days+2) - 1).Add([]time.Duration{0, 0, time.Microsecond, -time.Microsecond, 12 * time.Hour}[r.IntN(5)])
		if typ == "date" {
			return at.Format("'2006-01-02'")
		}
		return at.Format("'2006-01-02 15:04:05.999999'") + []string{"", "::" + typ}[r.IntN(2)]
	}
	switch choice := r.IntN(6 + 4*depth); {
	case choice < 3:
		return "at " + []string{"<", "<=", "=", ">=", ">"}[r.IntN(5)] + " " + constant(), true
	case choice == 3:
		return "at IN (" + constant() + ", " + constant() + ")", true
	case choice < 6:
		return []string{
			"n % 2 = 0", "at IS NULL", "at IS NOT NULL", "at <> " + constant(), "at BETWEEN " + constant() + " AND " + constant(), "extract(day FROM at) = 3",
			"at - INTERVAL '1 day' >= " + constant(), "at::date = '2026-03-04'", "at < NULL", "at < 'infinity'", "at >= '2026-03-04 00:00+09'::timestamptz",
		}[r.IntN(11)], false
	}
	left, _ := randomCondition(r, typ, depth-1)
	right, _ := randomCondition(r, typ, depth-1)
	return fmt.Sprintf([]string{"(%s AND %s)", "(%s OR %s)", "NOT (%s OR %s)", "(%s AND NOT %s)"}[r.IntN(4)], left, right), false
}

// rowsOf returns rows at both ends and in the middle of each day.
func rowsOf(typ string) string {
	return fmt.Sprintf(`(SELECT (timestamp '2026-03-01' + day * INTERVAL '1 day' + part)::%s AS at, day::bigint AS n FROM generate_series(0, %d) AS day,
		(VALUES (INTERVAL '0 s'), (INTERVAL '1 microsecond'), (INTERVAL '12 hours'), (INTERVAL '23:59:59.999999')) AS v (part))`, typ, days-1)
}

func dailyTable(t *testing.T, typ string) Table {
	p, err := newQuery(&Request{Text: "FROM " + rowsOf(typ), Dir: t.TempDir()}, nil, nil).compile(t.Context(), "-")
	if err != nil {
		t.Fatal(err)
	}
	schema := table.SchemaOf(p, p.Find(compile.QuerySink), nil)
	schema.Fields[0].Name = "at"
	schema.Fields[1].Name = "n"
	daily := Table{Name: "t", Rows: 4 * days, PartitionColumn: "at"}
	if daily.Schema, err = json.Marshal(schema); err != nil {
		t.Fatal(err)
	}
	for n := range days {
		daily.Extents = append(daily.Extents, Extent{dayOf(n).Unix(), dayOf(n + 1).Unix()})
	}
	return daily
}

// A query gets every partition in which it has a row, both here and in a run. With a plain condition, it gets no other.
func TestQueryGetsThePartitionsThatItNeeds(t *testing.T) {
	for seed, typ := range []string{"date", "timestamp", "timestamptz"} {
		r, daily := rand.New(rand.NewPCG(uint64(seed), 0)), dailyTable(t, typ)
		for range 80 {
			first, isPlain := randomCondition(r, typ, 2)
			text := "SELECT n FROM %[1]s AS a WHERE %[2]s"
			if second, _ := randomCondition(r, typ, 1); r.IntN(4) == 0 {
				text, isPlain = text+" UNION ALL SELECT n FROM %[1]s AS b WHERE "+strings.ReplaceAll(second, "%", "%%"), false
			}
			var want []int
			for _, row := range strings.Split(answer(t, fmt.Sprintf("SELECT DISTINCT n FROM ("+text+") AS q ORDER BY n", rowsOf(typ), first)), ";")[1:] {
				want = append(want, int(row[0]-'0'))
			}
			text = fmt.Sprintf(text, "t", first)
			needed, inRange := partitionsOf(t, daily, text)
			lacks := func(have []int) bool {
				return slices.ContainsFunc(want, func(n int) bool { return !slices.Contains(have, n) })
			}
			// A comparison with the last microsecond of a day leaves a part of that microsecond.
			isExact := isPlain && !strings.Contains(first, ".999999")
			isRange := !strings.Contains(first, " IN ")
			if lacks(needed) || lacks(inRange) || isExact && (len(needed) > len(want) || isRange && len(inRange) > len(want)) {
				t.Errorf("%s: %s has rows on the days %v, but needs %v, or %v in a run", typ, text, want, needed, inRange)
			}
		}
	}
}

func partitionsOf(t *testing.T, daily Table, text string) (needed, inRange []int) {
	t.Helper()
	q := newQuery(&Request{Session: pgcatalog.Session{SearchPath: []string{"public"}}, Text: text, Tables: []Table{daily}, Dir: t.TempDir()}, nil, nil)
	p, err := q.compile(t.Context(), "-")
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	needs, err := q.needsOf(p, nil)
	if err != nil {
		t.Fatal(err)
	}
	for n := range days {
		if slices.ContainsFunc(p.Blocks, func(b plan.Block) bool {
			if b.Range == nil {
				return b.Kind == plan.KindSource
			}
			from, to, err := b.Range.Bounds(nil)
			return err == nil && from.Before(dayOf(n+1)) && dayOf(n).Before(to)
		}) {
			inRange = append(inRange, n)
		}
	}
	return needs.Files["t"], inRange
}
