package paths

import (
	"fmt"
	"strings"
)

// builtinSteps holds the steps that are equivalent to a probe.
var builtinSteps = map[string][]string{
	"sort":  {`"sort", by=["-v", id]`},
	"rank":  {`"window", by=[v], r="dense_rank()"`, `"derive", v="r"`},
	"group": {`"aggregate", key=[v, "g = id > 32 ? id % 2520 : -1"], id="min(id)", n="count()"`, `"derive", v="n"`},
	"join": {
		`"derive", name=a, g="id - id % 32"`, `"join", with=a, on=[v, g], on_error=skip`,
		`"aggregate", key=[id], v="count()"`,
	},
	"max":        {`"aggregate", name=x, key=[], m="max(v)"`, `"join", from=t, with=x, on="v=m", kind=semi`},
	"max of two": {`"aggregate", key=[], id="min(id)", v="max(v, where=id <= 2)"`},
	"equal":      {`"filter", where="v != nil and v == $constant"`},
	"less":       {`"filter", where="v != nil and v <= $constant"`},
}

// asBuiltinSteps covers the types that the engine holds as another type. Steps have their own rules for NaN and for literals.
var asBuiltinSteps = &variation{name: "as built-in steps", apply: func(_, b *job) bool {
	steps, t := builtinSteps[b.probe.name], b.column.typ
	if steps == nil || b.source.untyped || !t.nested() && !hasOwnLiterals(t) {
		return false
	}
	b.steps = each(steps, func(step string) string {
		return fmt.Sprintf("@step(%s)", strings.ReplaceAll(step, "$constant", constant(t, b.column.values[1])))
	})
	b.steps = append(b.steps, `@step("select", name=q, fields=[id, v])`)
	return true
}}
