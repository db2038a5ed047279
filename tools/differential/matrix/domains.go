package matrix

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/runink/runink/tools/differential/values"
	"github.com/runink/runink/tools/duckdb"
)

// domain is a set of values for an argument: a type of package values, or literals without a declared type.
type domain struct {
	values.Type
	// constantOnly is true if the values have different types, so that they cannot form a column.
	constantOnly bool
	// users matches the operations that give these texts a meaning. It is nil for other domains.
	users *regexp.Regexp
}

// standIns holds wider types for the integers that PostgreSQL lacks, so that it can still confirm DuckDB's answers.
var standIns = map[string]string{
	"int8": "smallint", "uint8": "smallint", "uint16": "integer", "uint32": "bigint", "uint64": "numeric(20)", "int128": "numeric(39)",
}

// portable avoids the type name FLOAT, which has single precision only in DuckDB.
var portable = strings.NewReplacer("AS FLOAT", "AS REAL")

func typeDomains() []*domain {
	var all []*domain
	for _, t := range values.Types() {
		if standIn := standIns[t.Name]; standIn != "" {
			t.Postgres = standIn
			for i, v := range t.Values {
				t.Values[i].Postgres = strings.Replace(v.DuckDB, t.DuckDB, standIn, 1)
			}
		}
		all = append(all, &domain{Type: t})
	}
	return all
}

func literalDomains() []*domain {
	return []*domain{
		literals("integer_literal", "integer", "BIGINT", "1", "2", "0", "3", "(-1)", "(-2)", "100", "2147483648", "9000000000000000000"),
		literals("decimal_literal", "decimal", "DOUBLE", "0.5", "0.25", "1.0", "(-2.5)", "0.1", "0.3333333333333333", "1e3"),
		literals("null_literal", "null", `"NULL"`, "NULL", "NULL"),

		texts("number_text", "cast_(u?int|float|decimal)|^op_", "2", "7", " 12 ", "+1", "-0", "1.5", "2.5", ".5", "1e2", "1_000", "0x1F", "128", "9223372036854775808", "inf", "nan"),
		texts("boolean_text", "cast_boolean|^op_", "true", "f", "YES", "off", "1", " t "),
		texts("date_text", "cast_(date|timestamp)|^op_|^date$|strptime|^to_(date|timestamp)$", "2024-02-29", "2024-2-9", "2024/02/09", "2023-02-29",
			"2024-02-29 23:11:12", "2024-02-29 23:11:12-05", "2024-02-29T23:11:12.1234567Z", "2024-02-29 24:00", " 2024-02-29 ", "epoch", "-Infinity", "January"),
		texts("time_text", "cast_time$|^op_", "09:30", "9:30:00", "23:59:59.9999999", "25:00", "12:00:00+02"),
		texts("interval_text", "cast_interval|^op_", "3 days", "1 mon", "1.5 hours", "36:00:00", "2 weeks ago", "1y", "-1 day 2 hours"),
		texts("uuid_text", "cast_uuid|^op_", "F0000000-0000-4000-8000-00000000000B", "123e4567e89b42d3a456426614174000", "{123e4567-e89b-42d3-a456-426614174000}"),
		texts("enum_text", "cast_enum|^op_", "medium", "high", "LOW"),
		texts("nested_text", "json|cast_(list|struct|map)|op_contains|op_concat", `[1, 2]`, `{"a": [5], "b": null}`, `["1", null]`, `{1,2}`, `[`),
		texts("unit", "date_?(part|trunc|diff|sub)", units...),
		texts("zone", "zone|date_?trunc|time_bucket", "Europe/Oslo", "Asia/Tokyo", "utc", "Asia/Kathmandu", "America/New_York", "Mars"),
		texts("c_format", "str[fp]time", "%Y-%m-%d", "%Y-%m-%d %H:%M:%S", "%Y/%m/%d", "%B", "%a %-d %b %y %I%p", "%j %U %W %G-%V-%u", "%f %g %z %%"),
		texts("postgres_format", "^to_(char|date|timestamp)$", "YYYY-MM-DD", "YYYY-MM-DD HH24:MI:SS", "Month", "FMDay DDD Q IW", "HH12 AM MS US", "999D99", "FM9,990.00"),
		texts("pattern", "regex|similar|substring", "b", "(a)(.)", "^.", `\d+`, "[[:upper:]]|,", "x*", ".*", "("),
		texts("regexp_option", "regexp_", "i", "g", "s", `\1`),
		texts("like_pattern", "like", "a%", "_", "%B%", "%", `%\%_`, "%!%_", "é%"),
		texts("path", "json|subscript|_extract|op_key|op_subtract", "a", "b", "$.a[0]", "$.a.b", "$[1]", "$", "/a/0"),
		texts("size", "formatted_bytes", "16 KiB", "1.5gb", " 2 bytes", "1e3 B", "-1 MB", "7 PB"),
		texts("invalid_bytes", "decode", "replace", "ignore", "STRICT", "hex"),
		texts("sort_order", "sort", "DESC", "ASC", "NULLS FIRST", "NULLS LAST"),
	}
}

var units = strings.Fields("day month year hour minute second millisecond microsecond week quarter decade century millennium dow isodow doy isoyear epoch")

func literals(name, kind, closestType string, list ...string) *domain {
	d := &domain{Type: values.Type{Name: name, Kind: kind, DuckDB: closestType}, constantOnly: true}
	for _, literal := range list {
		d.Values = append(d.Values, values.Value{DuckDB: literal, Postgres: literal})
	}
	return d
}

func texts(name, users string, list ...string) *domain {
	d := &domain{Type: values.Type{Name: name, Kind: "text", DuckDB: "VARCHAR", Postgres: "text"}, users: regexp.MustCompile(users)}
	for _, text := range list {
		d.Values = append(d.Values, values.Value{DuckDB: duckdb.Quote(text), Postgres: duckdb.Quote(text)})
	}
	return d
}

func (d *domain) existsInPostgres() bool { return d.Values[0].Postgres != "" && standIns[d.Name] == "" }

func (d *domain) isNumber() bool {
	return d.Kind == "integer" || d.Kind == "float" || d.Kind == "decimal"
}

// fits reports whether the domain has the type of a parameter in either database's catalog.
func (d *domain) fits(parameter string) bool {
	switch parameter {
	case "ANY[]", "T[]", "anyarray", "anycompatiblearray":
		return d.Kind == "list"
	case "timestamp with time zone":
		return d.Postgres == "timestamptz"
	}
	name := withoutDetails(strings.TrimSuffix(parameter, " without time zone"))
	return name == withoutDetails(d.DuckDB) || name == withoutDetails(cmp.Or(d.Postgres, d.DuckDB))
}

// withoutDetails turns DECIMAL(9,2)[] into DECIMAL[].
func withoutDetails(typ string) string {
	name, details, _ := strings.Cut(typ, "(")
	return name + details[strings.LastIndexByte(details, ')')+1:]
}

var largeNumber = regexp.MustCompile(`\d{4}|\de\d|[Ii]nf`)

// small returns the domain without the values that would make a function such as repeat or range fill the memory.
func (d *domain) small() *domain {
	small := *d
	small.Values = nil
	for i, v := range d.Values {
		if i < 2 || strings.Contains(v.DuckDB, "NULL") || d.Kind != "interval" && !largeNumber.MatchString(v.DuckDB) {
			small.Values = append(small.Values, v)
		}
	}
	return &small
}

// suits reports whether the generator gives the domain's values to an operation. Special texts have only some users.
func (d *domain) suits(op *operation) bool { return d.users == nil || d.users.MatchString(op.name) }
