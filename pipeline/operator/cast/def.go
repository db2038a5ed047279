package cast

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def is the step.
var Def = operator.Def{
	Name: "cast", Usage: `cast(x="int64", …)`, Others: []string{"convert"}, Check: check, Bind: bind,
	Doc: "The same columns; `x` has the new type: `string bool time date duration json`, `int int8 … int64`, `uint uint8 … uint64`, `float32 float64`, `decimal(2)` with two digits behind the point and 18 in all, `decimal(38,2)` with 38. If a value does not fit the new type, the row is rejected: `1.5` is not an integer, `300` is not an int8. Text is read as in CSV files. Null stays null",
}

// columnTypes are the plan types that cast can make.
var columnTypes = []string{
	"string", "bool", "time", "duration", "int", "int8", "int16", "int32", "int64",
	"uint", "uint8", "uint16", "uint32", "uint64", "float32", "float64", "date", "json",
}

// IsColumnType reports whether a column can have a type.
func IsColumnType(typ string) bool {
	_, decimal := plan.Scale(typ)
	return decimal || slices.Contains(columnTypes, typ)
}

// sqlDecimal is how SQL writes a decimal.
const sqlDecimal = `^(?:decimal|numeric)\((?:\s*\d+\s*,)?\s*(\d+)\s*\)$`

func check(c *operator.Call) {
	args := c.Args()
	if len(args) == 0 {
		c.Need("a column", `@step("cast", amount="float64")`)
	}
	if c.In == nil {
		return
	}
	out := c.Keeps()
	broken := len(args) == 0
	for _, a := range args {
		if c.Column(a.KeyPos, a.Key) == nil {
			broken = true
			continue
		}
		f, to := &out[plan.FieldIndex(out, a.Key)], a.Value.Text
		if !IsColumnType(to) {
			hint := cmp.Or(lang.DidYouMean(to, columnTypes), "the types are "+strings.Join(columnTypes, ", ")+" and decimal(2), with two digits behind the point")
			if other := map[string]string{"float": "float64", "text": "string", "integer": "int64", "boolean": "bool", "timestamp": "time", "datetime": "time", "decimal": "decimal(2), with the number of digits behind the point", "numeric": "decimal(2), with the number of digits behind the point"}[to]; other != "" {
				hint = "write " + other
			} else if strings.HasPrefix(to, "[]") {
				hint = "derive makes lists of text, with the function split"
			} else if m := regexp.MustCompile(sqlDecimal).FindStringSubmatch(to); m != nil {
				hint = "write decimal(" + m[1] + ") for up to 18 digits or decimal(38," + m[1] + ") for up to 38, that many of them behind the point"
			}
			c.Diags.Add(lang.CodeValue, a.Value.At(0), max(len(to), 1), "%q is no type of a column", to).WithHint("%s", hint)
			broken = true
			continue
		}
		conversion, ok := expr.Cast(f, to)
		if !ok {
			c.Diags.Add(lang.CodeType, a.Value.At(0), len(to), "%q is %s, and that does not convert to %s", a.Key, rule.Article(f.Type), rule.Article(to)).
				WithHint("text converts to every type, and every type to text; derive calculates what is between them")
			broken = true
			continue
		}
		if f.Type, f.Layout, f.Stored = to, "", ""; to == "date" {
			f.Type, f.Layout = "time", time.DateOnly
		}
		c.CanReject(conversion.CanFail)
		c.Step.Exprs = append(c.Step.Exprs, plan.Named{Name: a.Key, Expr: a.Key, Type: to})
	}
	if !broken {
		c.Makes(out)
	}
}
