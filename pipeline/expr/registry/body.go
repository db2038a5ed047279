package registry

import (
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
)

// Body defines a function by the engine's vectorized operations, in the syntax of package expr. {0} stands for the first
// argument, and {1…} for all from the second on.
type Body string

// Fill replaces the placeholders, for a call with count arguments.
func (b Body) Fill(count int, arg func(i int) string) string {
	var out strings.Builder
	rest := string(b)
	for {
		before, after, found := strings.Cut(rest, "{")
		out.WriteString(before)
		if !found {
			return out.String()
		}
		var placeholder string
		placeholder, rest, _ = strings.Cut(after, "}")
		number, hasRest := strings.CutSuffix(placeholder, "…")
		first, _ := strconv.Atoi(number) // Bodies are constants.
		out.WriteString(arg(first))
		for i := first + 1; hasRest && i < count; i++ {
			out.WriteString(", " + arg(i))
		}
	}
}

// Uses returns how often the body has each argument.
func (b Body) Uses(count int) []int {
	uses := make([]int, count)
	b.Fill(count, func(i int) string {
		uses[i]++
		return ""
	})
	return uses
}

// direct returns the body that passes all arguments to a function of package sqlfn.
func direct(name string) Body { return Body("sql_" + name + "({0…})") }

// addDirect adds functions of package sqlfn under their own names.
func (t table) addDirect(names string, result types.Type, params ...types.Type) {
	for name := range strings.FieldsSeq(names) {
		t.add(name, takes(params...).inlines(result, direct(name)))
	}
}
