package values

import "slices"

// Types returns all types. Both databases must have the time zone UTC, and PostgreSQL needs PostgresSetup.
func Types() []Type { return slices.Concat(numbers(), times(), otherScalars(), nested()) }

func define(name, kind, duckDB, postgres string) Type {
	return Type{Name: name, Kind: kind, DuckDB: duckDB, Postgres: postgres}
}

func numbers() []Type {
	return []Type{
		define("int8", "integer", "TINYINT", "").withTexts("2", "7", "0", "-1", "127", "-128"),
		define("int16", "integer", "SMALLINT", "smallint").withTexts("2", "7", "0", "-1", "32767", "-32768"),
		define("int32", "integer", "INTEGER", "integer").withTexts("2", "7", "0", "1", "-1", "-3", "10", "64", "2147483647", "-2147483648"),
		define("int64", "integer", "BIGINT", "bigint").withTexts("2", "7", "0", "1", "-1", "10", "9007199254740993", "9223372036854775807", "-9223372036854775808"),
		define("int128", "integer", "HUGEINT", "").withTexts("2", "7", "0", "-1", "9223372036854775808",
			"99999999999999999999999999999999999999", "170141183460469231731687303715884105727", "-170141183460469231731687303715884105728"),
		define("uint8", "integer", "UTINYINT", "").withTexts("2", "7", "0", "128", "255"),
		define("uint16", "integer", "USMALLINT", "").withTexts("2", "7", "0", "32768", "65535"),
		define("uint32", "integer", "UINTEGER", "").withTexts("2", "7", "0", "2147483648", "4294967295"),
		define("uint64", "integer", "UBIGINT", "").withTexts("2", "7", "0", "95", "9223372036854775808", "18446744073709551615"),
		define("float32", "float", "FLOAT", "real").withTexts("0.5", "7", "0.1", "0", "-0.0", "-2.5", "16777216", "3.4028235e38", "1e-45", "Infinity", "-Infinity", "NaN"),
		define("float64", "float", "DOUBLE", "double precision").withTexts("0.5", "7", "0.1", "0", "-0.0", "1", "-2.5", "12.5", "0.30000000000000004",
			"9223372036854775808", "1.7976931348623157e308", "5e-324", "1e-323", "Infinity", "-Infinity", "NaN"),
		define("decimal9_2", "decimal", "DECIMAL(9,2)", "numeric(9,2)").withTexts("0.5", "7", "0", "0.01", "-2.5", "10.25", "9999999.99", "-9999999.99"),
		define("decimal18_6", "decimal", "DECIMAL(18,6)", "numeric(18,6)").withTexts("0.5", "7", "0", "-0.000001", "999999999999.999999", "-999999999999.999999"),
		define("decimal38_0", "decimal", "DECIMAL(38,0)", "numeric(38,0)").withTexts("2", "7", "0", "-1", "9223372036854775808",
			"99999999999999999999999999999999999999", "-99999999999999999999999999999999999999"),
		define("decimal38_18", "decimal", "DECIMAL(38,18)", "numeric(38,18)").withTexts("0.5", "7", "0", "12.5", "0.333333333333333333", "-0.000000000000000001",
			"99999999999999999999.999999999999999999"),
	}
}

func times() []Type {
	return []Type{
		define("date", "date", "DATE", "date").withTexts("2024-02-29", "2023-12-31", "1970-01-01", "1969-12-31", "2021-01-03", "2000-01-31", "1582-10-10", "0001-01-01", "9999-12-31",
			"infinity", "-infinity"),
		define("time", "time", "TIME", "time").withTexts("09:30:00", "23:00:00", "00:00:00", "12:00:00.5", "23:59:59.999999", "24:00:00"),
		define("timestamp", "timestamp", "TIMESTAMP", "timestamp").withTexts("2024-02-29 23:11:12", "2023-12-31 00:00:00", "1970-01-01 00:00:00",
			"1969-12-31 23:59:59.999999", "2024-03-31 02:30:00.25", "2024-10-27 02:30:00", "0001-01-01 00:00:00", "9999-12-31 23:59:59.999999", "infinity", "-infinity"),
		define("timestamp_ns", "timestamp", "TIMESTAMP_NS", "").withTexts("2024-02-29 23:11:12", "2023-12-31 00:00:00", "2024-01-01 10:00:00.123456789",
			"1969-12-31 23:59:59.999999999", "1678-01-01 00:00:00", "2262-04-11 00:00:00", "infinity", "-infinity"),
		define("timestamptz", "timestamp", "TIMESTAMP WITH TIME ZONE", "timestamptz").withTexts("2024-02-29 23:11:12-05", "2023-12-31 00:00:00+00",
			"1969-12-31 23:59:59.999999+00", "2024-10-27 06:15:00.25+05:45", "1600-01-01 00:00:00+00", "9999-12-31 23:59:59.999999+00", "infinity", "-infinity"),
		define("interval", "interval", "INTERVAL", "interval").withTexts("2 days", "10 days", "0 seconds", "36 hours", "48 hours", "30 days", "1 month",
			"1 year 2 months 3 days 04:05:06.789", "300 years", "1 microsecond", "-90 minutes", "1 month -1 day"),
	}
}

func otherScalars() []Type {
	return []Type{
		define("boolean", "boolean", "BOOLEAN", "boolean").withTexts("true", "false"),
		define("text", "text", "VARCHAR", "text").withTexts("abc", "b", "", " a B ", "a,b,,c", "Éß日本😀", "e\u0301", `it's "q" \ %_`, "two\nlines\t",
			"null", "007", "-1.5", "true", "2024-02-29", "[1, 2]"),
		define("binary", "binary", "BLOB", "bytea").with([]Value{
			{`'abc'`, `'abc'`}, {`'b'`, `'b'`}, {`''`, `''`}, {`'\x00'`, `'\x00'`}, {`'\xFF\x00\x80'`, `'\xff0080'`}, {`'\x5Cx41'`, `'\x5c783431'`},
		}),
		define("uuid", "uuid", "UUID", "uuid").withTexts("123e4567-e89b-42d3-a456-426614174000", "F0000000-0000-4000-8000-00000000000B",
			"00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff"),
		define("enum", "enum", "ENUM('low', 'medium', 'high')", "priority").withTexts("low", "high", "medium"),
		define("json", "json", "JSON", "jsonb").withTexts(`{"a":[5,6],"b":null}`, `[1,2]`, `{}`, `[]`, `null`, `"abc"`, `1.5`, `true`,
			`9223372036854775808`, `{"a":{"b":"é\n"}}`, `["1",null,2.5]`),
	}
}

func nested() []Type {
	return []Type{
		define("list_int32", "list", "INTEGER[]", "integer[]").withLists("[10, 20]", "[7, 2, 2]", "[]", "[30, NULL]", "[NULL]", "[2147483647, -2147483648]"),
		define("list_float32", "list", "FLOAT[]", "real[]").withLists("[0.5, 7]", "[0.1]", "[]", "['NaN', NULL]"),
		define("list_float64", "list", "DOUBLE[]", "double precision[]").withLists("[1, 2]", "[0.5, 0.1]", "[]", "['NaN', '-Infinity', NULL]"),
		define("list_decimal", "list", "DECIMAL(9,2)[]", "numeric(9,2)[]").withLists("[0.5, 7]", "[10.25]", "[]", "[-9999999.99, NULL]"),
		define("list_text", "list", "VARCHAR[]", "text[]").withLists("['abc', 'b']", "['b']", "[]", "['', NULL, 'NULL']", `['1', 'a,b', '"é"']`),
		define("list_date", "list", "DATE[]", "date[]").withLists("['2024-02-29', '2023-12-31']", "['1969-12-31']", "[]", "['9999-12-31', NULL]", "['infinity', '-infinity']"),
		define("list_timestamp", "list", "TIMESTAMP[]", "timestamp[]").withLists("['2024-02-29 23:11:12']", "['2023-12-31 00:00:00']", "[]", "['1969-12-31 23:59:59.999999', NULL]",
			"['infinity', '-infinity']"),
		// PostgreSQL's arrays are rectangular.
		define("list_list", "list", "INTEGER[][]", "integer[][]").withLists("[[1, 2], [3, 4]]", "[[10, 20]]", "[]", "[[1, NULL]]"),
		define("list_ragged", "list", "VARCHAR[][]", "").withLists("[['abc', 'b'], ['c']]", "[['b']]", "[[]]", "[NULL, [], [NULL]]"),
		define("list_struct", "list", "STRUCT(a INTEGER, b VARCHAR)[]", "item[]").with([]Value{
			{"[{'a': 10, 'b': 'x'}, {'a': 20, 'b': 'y'}]", "ARRAY[(10, 'x'), (20, 'y')]"},
			{"[{'a': 2, 'b': 'abc'}]", "ARRAY[(2, 'abc')]"},
			{"[]", "ARRAY[]"},
			{"[NULL, {'a': NULL, 'b': ''}]", "ARRAY[NULL, (NULL, '')]"},
		}),
		define("struct", "struct", "STRUCT(a INTEGER, b VARCHAR)", "item").with([]Value{
			{"{'a': 2, 'b': 'abc'}", "(2, 'abc')"},
			{"{'a': 10, 'b': 'x'}", "(10, 'x')"},
			{"{'a': 2, 'b': NULL}", "(2, NULL)"},
			{"{'a': NULL, 'b': NULL}", "(NULL, NULL)"},
		}),
		define("struct_list", "struct", "STRUCT(a INTEGER[], b DATE)", "basket").with([]Value{
			{"{'a': [1, 2], 'b': '2024-02-29'}", "('{1,2}', '2024-02-29')"},
			{"{'a': [10], 'b': '1969-12-31'}", "('{10}', '1969-12-31')"},
			{"{'a': [], 'b': NULL}", "('{}', NULL)"},
			{"{'a': NULL, 'b': NULL}", "(NULL, NULL)"},
		}),
		define("map_text", "map", "MAP(VARCHAR, INTEGER)", "").with([]Value{
			{DuckDB: "MAP {'a': 1, 'b': 2}"}, {DuckDB: "MAP {'b': 7, 'abc': 10}"}, {DuckDB: "MAP {}"}, {DuckDB: "MAP {'': NULL, 'b.c': 0}"},
		}),
		define("map_int32", "map", "MAP(INTEGER, VARCHAR)", "").with([]Value{
			{DuckDB: "MAP {2: 'abc', 10: 'b'}"}, {DuckDB: "MAP {7: 'x'}"}, {DuckDB: "MAP {}"}, {DuckDB: "MAP {0: NULL, -1: ''}"},
		}),
	}
}
