package expr_test

import (
	"errors"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
)

// What is wrong with a call is said when the pipeline is compiled, at the part that is wrong.
func TestWrongCalls(t *testing.T) {
	fields := []plan.Field{{Name: "n", Type: "int64"}, {Name: "s", Type: "string"}, {Name: "o", Type: "string", Nullable: true}, {Name: "at", Type: "time"}}
	for _, tc := range []struct {
		src  string
		from int
		want string
	}{
		{`n + nothing(1)`, 4, `there is no function "nothing"`},
		{`upper(n)`, 0, `upper takes (string), not (int)`},
		{`round("a", 2)`, 0, `round takes (float) or (float, int), not (string, int)`},
		{`substring(s)`, 0, `substring takes (string, int, int) or (string, int), not (string)`},
		{`extract(s, "(")`, 11, "extract: error parsing regexp: missing closing ): `(`"},
		{`extract(s, s)`, 11, `extract: the pattern in quotes must stand here itself; a column or a calculation is not possible`},
		{`extract(s, "(a)", 2)`, 18, `extract: the pattern has no group 2; it has 1, each in round brackets`},
		{`replacePattern(s, "a", "$1")`, 23, `replacePattern: the pattern has no group 1; it has 0, each in round brackets`},
		{`padLeft(s, 10001, "0")`, 11, `padLeft: a text is padded to at most 10000 characters`},
		{`truncate(at, "fortnight")`, 13, `truncate: "fortnight" is no unit; write one of microsecond, millisecond, second, minute, hour, day, week, month, quarter, year`},
		{`format(at, "YYYY-MM")`, 11, `format: the layout "YYYY-MM" has no part of a time; write the time 2006-01-02 15:04:05 in the form you need`},
		{`at > date("31.1.2024")`, 5, `cannot convert "31.1.2024" to a time; write it as 2024-01-31 or 2024-01-31 18:30:00`},
		{`duration("1 hour")`, 0, `cannot convert "1 hour" to a duration such as 1h30m`},
		{`at > string(1) + "a"`, 3, `> does not fit time and string; make a time of the text with time(…)`},
		{`o ?? 1`, 2, `?? does not fit string and int; both sides need one type`},
		{`coalesce(o)`, 0, `coalesce takes two or more values, not 1`},
		{`coalesce(o, n)`, 0, `coalesce takes values of one type, not string and int`},
		{`n > 1 ? nil : nil`, 14, `nil stands only beside == and !=, and in ?: as one of the two results`},
	} {
		_, err := expr.Parse(tc.src, fields, nil)
		part, ok := errors.AsType[*expr.PartError](err)
		if !ok || part.Error() != tc.want || part.From != tc.from {
			t.Errorf("%s: %v at %+v, want %s at %d", tc.src, err, part, tc.want, tc.from)
		}
	}
}

// An expression can fail only where an operator or function can, or where a null meets one.
func TestCanFail(t *testing.T) {
	fields := []plan.Field{{Name: "n", Type: "int64"}, {Name: "s", Type: "string"}, {Name: "o", Type: "string", Nullable: true}}
	for src, want := range map[string][2]bool{ // as a condition, and in a column that can be null
		`upper(s)`:         {false, false},
		`o`:                {true, false},
		`upper(o)`:         {true, true},
		`upper(o ?? s)`:    {false, false},
		`o == nil`:         {false, false},
		`n > 1 ? o : s`:    {true, false},
		`o == "a" ? s : s`: {true, true},
		`tryInt(o)`:        {true, false},
		`tryInt(o) ?? n`:   {false, false},
		`coalesce(o, tryInt(s) == nil ? s : nil)`: {true, false},
		`int(s)`:                  {true, true},
		`date("2024-01-31")`:      {false, false},
		`padLeft(s, n, "0")`:      {true, true},
		`tryDecimal(s, 2) == nil`: {false, false},
		`tryInt(string(n + 1))`:   {true, true},
		`tryFloat(s) == nil`:      {false, false},
	} {
		n, err := expr.Parse(src, fields, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]bool{n.CanFail(false), n.CanFail(true)}; got != want {
			t.Errorf("%s can fail: %v, want %v", src, got, want)
		}
	}
}
