package registry

import "github.com/runink/runink/internal/types"

func addComparisons(t table) {
	for name, operator := range map[string]Body{"=": "==", "<>": "!=", "<": "<", "<=": "<=", ">": ">", ">=": ">="} {
		body := "({0} " + operator + " {1})"
		o := takes(anyValue, anyValue).strict().inlines(types.Boolean, body)
		o.bodyFor = func(args []types.Type) Body {
			if args[0].Kind == types.FloatKind || args[1].Kind == types.FloatKind { // SQL has its own rule for NaN.
				return "sql_ordered" + body
			}
			return body
		}
		t.add(name, o)
	}
}

func addArithmetic(t table) {
	integer, float := types.Int64, types.Float64
	for _, name := range []string{"+", "-", "*"} {
		body := Body("({0} " + name + " {1})")
		t.add(name,
			takes(integer, integer).strict().inlines(integer, body),
			takes(anyExact, anyExact).strict().inlines(ExactOfBody, body),
			takes(float, float).strict().inlines(float, body))
	}
	for name, body := range map[string]Body{"+": "(+{0})", "-": "(-{0})", "abs @": "abs({0})"} {
		t.add(name, takes(integer).inlines(integer, body), takes(anyDecimal).inlines(ExactOfBody, body), takes(float).inlines(float, body))
	}
	t.add("/", takes(float, float).strict().inlines(float, "({0} / {1})"))
	t.add("power ^ **", takes(float, float).inlines(float, "({0} ** {1})"))
	t.add("div", takes(integer, integer).inlines(integer, "div({0}, {1})"))
	t.add("mod %",
		takes(integer, integer).inlines(integer, "({0} % {1})"),
		takes(anyExact, anyExact).inlines(ExactOfBody, direct("mod")),
		takes(float, float).inlines(float, direct("fmod")))
	t.add("~", takes(integer).inlines(integer, "sql_xor({0}, -1)"))
	for name, function := range map[string]string{"&": "bit_and", "|": "bit_or", "# xor": "xor", "<<": "shift_left", ">>": "shift_right"} {
		t.add(name, takes(integer, integer).inlines(integer, direct(function)))
	}
}

func addNumberBodies(t table) {
	integer, float := types.Int64, types.Float64
	rounding := func(name string, ofDecimal, ofFloat Body) {
		t.add(name, takes(integer).inlines(integer, "({0} + 0)"), takes(anyDecimal).inlines(ExactOfBody, ofDecimal), takes(float).inlines(float, ofFloat))
	}
	rounding("floor", "(round({0}) > {0} ? round({0}) - 1 : round({0}))", "floor({0})")
	rounding("ceil", "(round({0}) < {0} ? round({0}) + 1 : round({0}))", "ceil({0})")
	rounding("trunc", "round({0} - sql_mod({0}, 1))", "({0} < 0 ? ceil({0}) : floor({0}))")
	rounding("round", "round({0})", "round({0})")
	t.add("round", takes(float, integer).inlines(float, "round({0}, {1})"), takes(types.Float32, integer).inlines(float, "round({0}, {1})"))
	t.add("sign", takes(anyExact).inlines(integer, "sign({0})"), takes(float).inlines(integer, "(sql_isnan({0}) ? 0 : int(sign({0})))"))
	t.add("exp", takes(float).inlines(float, "exp({0})"))
	t.add("log", takes(float).inlines(float, direct("log10")), takes(float, float).inlines(float, "(sql_log10({1}) / sql_log10({0}))"))
	t.add("pi", takes().inlines(float, "3.141592653589793"))
	t.add("degrees", takes(float).inlines(float, "(float({0}) * 57.29577951308232)"))
	t.add("radians", takes(float).inlines(float, "(float({0}) * 0.017453292519943295)"))
	t.add("cot", takes(float).inlines(float, "(1 / sql_tan({0}))"))
	t.add("isfinite", takes(float).inlines(types.Boolean, "(not (sql_isnan({0}) or sql_isinf({0})))"))
	t.addDirect("sqrt cbrt ln log10 log2 sin cos tan asin acos atan sinh cosh tanh asinh acosh atanh", float, float)
	t.addDirect("atan2", float, float, float)
	t.addDirect("isnan isinf", types.Boolean, float)
	t.addDirect("gcd lcm", integer, integer, integer)
}
