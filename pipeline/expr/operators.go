package expr

// Operators returns the operators as docs/pipelines/expressions.md lists them: the highest
// precedence first. Their types are in builder.binary and its neighbours.
func Operators() []Function {
	return []Function{
		{Usage: "a ?? b", Doc: "`b` where `a` is null. Beside another operator it needs brackets", Examples: []Example{{`tryInt("n/a") ?? 0`, `0`}, {`(tryInt("7") ?? 0) + 1`, `8`}}},
		{Usage: "a ** b", Doc: "power, a float", Examples: []Example{{`2 ** 10`, `1024`}}},
		{Usage: "a * b", Doc: "product of numbers, or of a duration and a number", Examples: []Example{{`6 * 7`, `42`}, {`duration("1h") * 1.5`, `"1h30m0s"`}}},
		{Usage: "a / b", Doc: "quotient, always a float", Examples: []Example{{`7 / 2`, `3.5`}}},
		{Usage: "a % b", Doc: "remainder of integers, with the sign of `a`", Examples: []Example{{`7 % 3`, `1`}, {`-7 % 3`, `-1`}}},
		{Usage: "not a", Doc: "true for false; also `!a`. A comparison behind it needs brackets", Examples: []Example{{`not (1 > 2)`, `true`}}},
		{Usage: "a + b", Doc: "sum of numbers or durations, a time that much later, or one text behind the other", Examples: []Example{{`1 + 0.5`, `1.5`}, {`"a" + "b"`, `"ab"`}, {`date("2024-02-28") + duration("48h")`, `"2024-03-01T00:00:00Z"`}}},
		{Usage: "a - b", Doc: "difference of numbers or durations, a time that much earlier, or the duration between two times", Examples: []Example{{`2 - 3`, `-1`}, {`date("2024-03-01") - date("2024-02-28")`, `"48h0m0s"`}}},
		{Usage: "a == b; a != b", Doc: "equal or not. With `nil`: null or not", Examples: []Example{{`1 == 1.0`, `true`}, {`tryInt("n/a") == nil`, `true`}, {`tryInt("7") != nil`, `true`}}},
		{Usage: "a < b; a <= b; a > b; a >= b", Doc: "order of numbers, texts, times and durations", Examples: []Example{{`"a" < "b"`, `true`}, {`date("2024-02-28") >= date("2024-03-01")`, `false`}}},
		{Usage: "a in [b, c]", Doc: "whether the list has the value; also `not in`", Examples: []Example{{`"b" in ["a", "b"]`, `true`}, {`2 not in [1, 2]`, `false`}, {`"a" in split("a;b", ";")`, `true`}}},
		{Usage: "a contains b", Doc: "whether a text has a part; `startsWith` and `endsWith` look at its start and end. Also with `not`", Examples: []Example{{`"Oslo" contains "sl"`, `true`}, {`"Oslo" startsWith "Os"`, `true`}, {`"Oslo" not endsWith "o"`, `false`}}},
		{Usage: "a matches pattern", Doc: "whether a text has a match of a regular expression; also `not matches`", Examples: []Example{{`"AB12" matches "^[A-Z]+[0-9]+$"`, `true`}}},
		{Usage: "a and b; a or b", Doc: "both, or one of them; also `&&` and `||`. `b` is not calculated where `a` decides", Examples: []Example{{`1 < 2 and 2 < 1`, `false`}, {`1 < 2 or 2 < 1`, `true`}}},
		{Usage: "condition ? a : b", Doc: "`a` where the condition is true, else `b`; one of them may be `nil`", Examples: []Example{{`2 > 1 ? "more" : "less"`, `"more"`}, {`2 > 1 ? nil : 7`, `null`}}},
	}
}
