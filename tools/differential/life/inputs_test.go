package life

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/pipeline/infer"
)

const csvHeader = "id,day,amount,k"

// row is a record of the input. The pipeline converts k to an integer, which is the user's rule for it.
type row struct {
	id, day, amount, k string
	isMalformed        bool
	hasExtraKey        bool
}

func (r row) csv() string {
	line := strings.Join([]string{r.id, r.day, r.amount, r.k}, ",")
	if r.isMalformed {
		line += ",surplus"
	}
	return line
}

func (r row) json() string {
	line := fmt.Sprintf(`{"id":%q,"day":%q,"amount":%s,"k":%q`, r.id, r.day, r.amount, r.k)
	switch {
	case r.isMalformed:
		return line
	case r.hasExtraKey:
		line += `,"refund":5`
	}
	return line + "}"
}

func (r row) breaksRule() bool { return strings.HasPrefix(r.k, "x") }

// isFiltered reports whether the filter that an edit adds discards the row.
func (r row) isFiltered() bool { return r.amount == "3" }

func days() []string { return []string{"2026-04-01", "2026-04-02", "2026-04-03"} }

func (l *life) newRow(day string) row {
	l.lastID++
	return row{id: "row" + strconv.Itoa(l.lastID), day: day, amount: strconv.Itoa(1 + l.random.IntN(4)), k: "1"}
}

// newInput returns rows of each day. Some are malformed or break the rule, and some update rows of the previous input.
func (l *life) newInput(breaksAll bool) (rows []row) {
	for _, day := range days() {
		for range l.random.IntN(3) {
			r := l.newRow(day)
			if breaksAll || l.random.IntN(4) == 0 {
				r.k = "x"
			}
			rows = append(rows, r)
		}
	}
	for len(rows) < 4 {
		rows = append(rows, l.newRow(days()[0]))
		if breaksAll {
			rows[len(rows)-1].k = "x"
		}
	}
	if l.random.IntN(2) == 0 && len(l.input) > 0 && !l.input[0].isMalformed {
		rows[0].id, rows[0].day = l.input[0].id, l.input[0].day
	}
	if l.random.IntN(4) == 0 {
		malformed := l.newRow(days()[1])
		malformed.isMalformed = true
		rows = append(rows, malformed)
	}
	return rows
}

// withLateRow returns an input whose last row, beyond the sample, has another type or another key than those before it.
func (l *life) withLateRow(day string) (rows []row) {
	const fillers = 9
	for range fillers {
		r := l.newRow(day)
		r.k = strings.Repeat("0", infer.SampleSize/(fillers-1)) + "1"
		rows = append(rows, r)
	}
	late := l.newRow(day)
	if late.hasExtraKey = l.format == "jsonl" && l.random.IntN(2) == 0; !late.hasExtraKey {
		late.amount = "2.5"
	}
	return append(rows, late)
}

func (l *life) writeInput(rows []row) {
	var text strings.Builder
	if l.format == "csv" {
		text.WriteString(csvHeader + "\n")
	}
	for _, r := range rows {
		if l.format == "csv" {
			text.WriteString(r.csv() + "\n")
		} else {
			text.WriteString(r.json() + "\n")
		}
	}
	l.write("in."+l.format, text.String())
}
