package sample

import (
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the sample step.
var Def = operator.Def{
	Name: "sample", Usage: `sample(n=100)` + "`, `" + `sample(fraction=0.1, seed=7)`, Check: check, Bind: bind,
	Doc: "100 random rows, or about a tenth of the rows, in stream order. The selection depends only on the seed and on each row's position in " +
		"its source, so every machine picks the same rows",
	Properties: properties,
}

func properties(st *plan.Step) operator.Properties {
	p := operator.Properties{Samples: true, OrderDependence: "sample"}
	if st.N > 0 {
		p.NotParallel = "it selects a fixed number of rows from the entire stream"
	}
	return p
}

func check(c *operator.Call) {
	c.PassThrough()
	c.Args("n", "fraction", "seed")
	head := c.Head
	n, fraction := head.Arg("n"), head.Arg("fraction")
	switch {
	case n == nil && fraction == nil:
		c.ReportMissing("n= or fraction=", `@step("sample", n=100) or @step("sample", fraction=0.1)`)
	case n != nil && fraction != nil:
		c.Diags.AddAtKey(lang.CodeArgs, fraction, "sample cannot have both n= and fraction=").
			WithHint("use n= for a number of rows, or fraction= for a proportion of them")
	case n != nil:
		c.Step.N = c.Rows(n)
	default:
		v := fraction.Value
		f, err := strconv.ParseFloat(v.Text, 64)
		if err != nil || !(f > 0 && f <= 1) {
			c.Diags.AddAtText(lang.CodeValue, v, "fraction= must be greater than 0 and at most 1, not %q", v.Text).
				WithHint("use fraction=0.1 for a tenth of the rows")
		}
		c.Step.Fraction = f
	}
	if a := head.Arg("seed"); a != nil {
		seed, err := strconv.ParseInt(a.Value.Text, 10, 64)
		if err != nil {
			c.Diags.AddAtText(lang.CodeValue, a.Value, "seed= must be an integer, not %q", a.Value.Text).
				WithHint("use a value such as seed=7; each seed selects different rows")
		}
		c.Step.Seed = seed
	}
}
