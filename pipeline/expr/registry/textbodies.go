package registry

import (
	"slices"

	"github.com/runink/runink/internal/types"
)

func addTextBodies(t table) {
	text, integer := types.Text, types.Int64
	t.add("||", takes(text, text).strict().inlines(text, "({0} + {1})"))
	t.add("length", takes(text).inlines(integer, "len({0})"))
	t.add("lower", takes(text).inlines(text, "lower({0})"))
	t.add("upper", takes(text).inlines(text, "upper({0})"))
	for _, name := range []string{"trim", "ltrim", "rtrim"} {
		t.add(name, takes(text).inlines(text, Body("sql_"+name+`({0}, " ")`)))
	}
	for _, name := range []string{"lpad", "rpad"} {
		t.add(name, takes(text, integer).inlines(text, Body("sql_"+name+`({0}, {1}, " ")`)))
	}
	for name, operator := range map[string]Body{"starts_with ^@": "startsWith", "ends_with": "endsWith", "contains": "contains", "$matches": "matches"} {
		t.add(name, takes(text, text).strict().inlines(types.Boolean, "({0} "+operator+" {1})"))
	}
	t.add("strpos", takes(text, text).infallible().inlines(integer, "(indexOf({0}, {1}) + 1)"))
	const lengthCheck = `(({2} ?? 0) >= 0 or fail("the length must not be negative"))`
	t.add("substring",
		takes(text, integer).inlines(text, "substring({0}, max({1} - 1, 0))"),
		takes(text, integer, integer).inlines(text, "substring({0}, max({1} - 1, 0), "+lengthCheck+" ? max({2} + min({1} - 1, 0), 0) : {2})"))
	t.add("$positive_substring", takes(text, integer, integer).infallible().inlines(text, "substring({0}, {1} - 1, {2})"))
	t.addDirect("reverse initcap md5 sha1 sha256", text, text)
	t.addDirect("trim ltrim rtrim", text, text, text)
	t.addDirect("lpad rpad", text, text, integer, text)
	t.addDirect("left right repeat", text, text, integer)
	t.addDirect("replace translate", text, text, text, text)
	t.addDirect("split_part", text, text, text, integer)
	t.addDirect("strlen ascii", integer, text)
	t.addDirect("chr to_hex", text, integer)
	t.addDirect("levenshtein", integer, text, text)

	t.add("||", takes(types.Binary, types.Binary).inlines(types.Binary, "sql_to_binary(({0} + {1}))"))
	t.add("length strlen", takes(types.Binary).infallible().inlines(integer, "div(sql_strlen({0}) - 2, 2)"))
	for _, name := range []string{"md5", "sha1", "sha256"} {
		t.add(name, takes(types.Binary).inlines(text, Body("sql_"+name+"(sql_raw_bytes({0}))")))
	}
}

func addNestedBodies(t table) {
	integer, texts := types.Int64, types.List(types.Text)
	t.add("cardinality", takes(types.JSON).inlines(integer, "count({0})"))
	t.add("length array_length", takes(types.List(anyT)).inlines(integer, "count({0})"))

	t.add("string_split", takes(types.Text, types.Text).inlines(texts, `sql_as(sql_string_split({0}, {1}), "list(string)")`))
	t.add("json_array_length", takes(types.JSON).inlines(integer, direct("list_length")))
	t.add("json_keys", takes(types.JSON).inlines(texts, `sql_as(sql_json_keys({0}), "list(string)")`))
	for name, includesEnd := range map[string]Body{"range": "false", "generate_series": "true"} {
		for i, args := range []Body{"0, {0}, 1", "{0}, {1}, 1", "{0}, {1}, {2}"} {
			params := slices.Repeat([]types.Type{integer}, i+1)
			t.add(name, takes(params...).inlines(types.List(integer), "sql_as(sql_series("+args+", "+includesEnd+`), "list(int64)")`))
		}
	}
}
