package limit

import (
	"math"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the limit step.
var Def = operator.Def{
	Name: "limit", Usage: `limit(n=10, offset=20)`, Aliases: []string{"head", "take"}, Check: check, Bind: bind,
	Doc: "The first `n` rows of the stream, after skipping `offset` rows. The source then stops reading, unless a rule, " +
		"another reader or a `@dlq` needs the remaining rows",
	Properties: properties,
}

func properties(st *plan.Step) operator.Properties {
	return operator.Properties{Limit: rowsNeeded(st), NotParallel: "it selects a fixed number of rows from the entire stream", OrderDependence: "limit"}
}

// rowsNeeded returns the number of leading input rows that determine the output. It is at least 1, because 0 means
// "no limit" to a sorter.
func rowsNeeded(st *plan.Step) int64 { return max(st.N+min(st.Offset, math.MaxInt64-st.N), 1) }

func check(c *operator.Call) {
	c.PassThrough()
	c.Args("n", "offset")
	if c.Head.Arg("n") == nil {
		c.ReportMissing("n=", `@step("limit", n=10)`)
		return
	}
	c.Step.N, c.Step.Offset = rowCount(c, "n"), rowCount(c, "offset")
}

// rowCount returns the value of an argument, or 0 if it is absent.
func rowCount(c *operator.Call, key string) int64 {
	a := c.Head.Arg(key)
	if a == nil {
		return 0
	}
	n, err := strconv.ParseInt(a.Value.Text, 10, 64)
	if err != nil || n < 0 {
		c.ErrorAt(lang.CodeValue, a.Value, "%s= must be a row count of 0 or more, not %q", key, a.Value.Text).WithHint("use an integer, such as %s=10", key)
		return 0
	}
	return n
}
