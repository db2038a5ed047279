package acceptance

import (
	"bytes"
	"math"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
)

func TestIdentifiersAndPrices(t *testing.T) {
	byKey := steps(`"aggregate", key=[k], n="count()"`)
	checkAll(t, []fileCase{
		{"sections", "in.csv", "k\n1.1\n1.10\n", "", byKey, `{"k":"1.1","n":1} {"k":"1.10","n":1}`, "read as text"},
		{"versions", "in.csv", "k\n3.9\n3.10\n3.11\n", "", nil, `{"k":"3.9"} {"k":"3.10"} {"k":"3.11"}`, "read as text"},
		{"keys that collide", "in.csv", "j\n1.2\n1.20\n", "", steps(`"rename", k=j`, `"distinct"`), `{"k":1.2}`, "such as 1.20 lose their original formatting"},
		{"cast to text", "in.csv", "k\n1.1\n1.10\n", "", steps(`"cast", k=string`), `{"k":"1.1"} {"k":"1.10"}`, "read as text"},
		{"in XML", "in.xml", `<r><p k="1.1"/><p k="1.10"/></r>`, "", nil, `{"k":"1.1"} {"k":"1.10"}`, "read as text"},
		{"numbers of JSON", "in.jsonl", `{"k":1.1}` + "\n" + `{"k":1.10}`, "", byKey, `{"k":1.1,"n":2}`, ""},
		{"references", "in.csv", "k\n3200134\n32E0134\n", "", nil, `{"k":"3200134"} {"k":"32E0134"}`, "read as text"},
		{"a short code", "in.csv", "k\n17\n1E5\n", "", nil, `{"k":17} {"k":100000}`, "such as 1E5 lose their original formatting"},
		{"scientific notation", "in.csv", "k\n1.5e3\n2e-05\n3E+06\n", "", nil, `{"k":1500} {"k":0.00002} {"k":3000000}`, ""},
		{"short exponents", "in.csv", "k\n25E3\n1.5E3\n", "", steps(`"aggregate", key=[], k="sum(k)"`), `{"k":26500}`, ""},
		{"short clocks in order", "in.csv", "k\n9:05\n10:00\n", "", steps(`"sort", by=[k]`), "", "ordered alphabetically"},
		{"short clocks as text", "in.csv", "k\n9:05\n10:00\n", `, types=["k=string"]`, steps(`"sort", by=[k]`), `{"k":"10:00"} {"k":"9:05"}`, ""},
		{"prices", "in.csv", "k\n1.10\n2.50\n", "", steps(`"aggregate", key=[], k="sum(k)"`), `{"k":3.6}`, ""},
		{"a copy of prices", "in.csv", "k\n1.10\n2.50\n", "", nil, `{"k":1.1} {"k":2.5}`, ""},
		{"untidy prices", "in.csv", "k\n1.5\n1.50\n", "", steps(`"aggregate", key=[], k="sum(k)"`), `{"k":3}`, ""},
		{"sorted", "in.csv", "k\n10.1\n1.10\n1.1\n", "", steps(`"sort", by=[k]`), `{"k":1.1} {"k":1.1} {"k":10.1}`, "such as 1.10 lose their original formatting"},
		{"clocks in order", "in.csv", "k\n09:00:00\n108:00:00\n36:00:00\n", "", steps(`"aggregate", key=[], k="max(k)"`), `{"k":"108:00:00"}`, ""},
	})
}

func TestTypesOfSingleColumns(t *testing.T) {
	checkAll(t, []fileCase{
		{"text", "in.csv", "k,n\n1.50,1\n2,2\n", `, types=["k=string"]`, nil, `{"k":"1.50","n":1} {"k":"2","n":2}`, ""},
		{"numbers with zeros", "in.csv", "k,n\n007,1\nNA,2\n", `, types=["k=int32"]`, nil, `{"k":7,"n":1} {"k":null,"n":2}`, ""},
		{"exact prices", "in.csv", "p\n0.1\n0.2\n", `, types=["p=decimal(2)"]`, steps(`"aggregate", key=[], p="sum(p)"`), `{"p":0.30}`, ""},
		{"a layout", "in.csv", "d\n01/02/2024\n", `, types=["d=time 02/01/2006"]`, steps(`"derive", d="month(d)"`), `{"d":2}`, ""},
		{"JSON", "in.jsonl", `{"k":1.10}`, `, types=["k=string"]`, nil, `{"k":"1.10"}`, ""},
		{"a wrong name", "in.csv", "price\n1\n", `, types=["prize=string"]`, nil, "", `did you mean "price"`},
		{"a wrong type", "in.csv", "k\n1\n", `, types=["k=word"]`, nil, "", "invalid value for types="},
	})
}

func TestDirectoryNumbersWithZeros(t *testing.T) {
	for _, ext := range []string{"csv", "jsonl", "parquet"} {
		dir := t.TempDir()
		if got := partitionedCopy(t, dir, "n,month\n1,09\n2,10\n", "in/month={month}/part."+ext, ", hive_partitioning=true"); got.err != nil {
			t.Fatal(got.err)
		}
		run(t, dir, readPipeline("in/", ", hive_partitioning=true", `"filter", where="month == '09'"`)).wantRows(t, `{"n":1,"month":"09"}`)
		run(t, dir, readPipeline("in/", ", hive_partitioning=true", `"filter", where="month < 10"`)).wantRows(t, `{"n":1,"month":9}`)
	}
}

func TestDirectoryNumbersCompareNumerically(t *testing.T) {
	dir := t.TempDir()
	for _, day := range []string{"06", "7", "10"} {
		write(t, dir, "in/day="+day+"/a.csv", "n\n1\n")
	}
	run(t, dir, readPipeline("in/", ", hive_partitioning=true", `"aggregate", key=[], day="max(day)"`)).wantRows(t, `{"day":10}`)
}

func TestFloatsOfTwoSizesInOneSource(t *testing.T) {
	type row[T any] struct {
		X T `parquet:"x"`
	}
	dir := t.TempDir()
	write(t, dir, "in/1.parquet", parquetOf(t, row[float32]{19.99}))
	write(t, dir, "in/2.parquet", parquetOf(t, row[float64]{19.99}))
	run(t, dir, readPipeline("in/", "", `"distinct"`)).wantRows(t, `{"x":19.99}`)
}

func parquetOf[T any](t *testing.T, rows ...T) string {
	t.Helper()
	var out bytes.Buffer
	if err := parquet.Write(&out, rows); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestMembersOfStructs(t *testing.T) {
	type line struct {
		Price float64 `parquet:"price"`
	}
	type bill struct {
		Total int64  `parquet:"total"`
		Tax   int32  `parquet:"tax"`
		Paid  bool   `parquet:"paid"`
		Lines []line `parquet:"lines,list"`
	}
	type row struct {
		Bill bill `parquet:"bill"`
	}
	file := parquetOf(t, row{bill{9, 10, true, []line{{1.5}}}}, row{bill{100, 20, false, []line{{2}, {3}}}})
	x := func(expression string) []string { return steps(`"derive", x="`+expression+`"`, `"select", fields=[x]`) }
	checkAll(t, []fileCase{
		{"compared with a number", "in.parquet", file, "", x("bill.total > 10"), `{"x":false} {"x":true}`, ""},
		{"compared with each other", "in.parquet", file, "", x("bill.total > bill.tax"), `{"x":false} {"x":true}`, ""},
		{"added", "in.parquet", file, "", x("bill.total + bill.tax"), `{"x":19} {"x":120}`, ""},
		{"a truth value and an element", "in.parquet", file, "", x("bill.paid ? bill.lines[0].price : 0"), `{"x":1.5} {"x":0}`, ""},
		{"the greatest", "in.parquet", file, "", steps(`"aggregate", key=[], x="max(bill.total)"`), `{"x":100}`, ""},
		{"sorted", "in.parquet", file, "", append(x("bill.total"), `"sort", by=[x]`), `{"x":9} {"x":100}`, ""},
		{"copied", "in.parquet", file, "", x("bill.total"), `{"x":"9"} {"x":"100"}`, `types=["bill=struct"]`},
		{"copied with types", "in.parquet", file, `, types=["bill=struct"]`, x("bill.total"), `{"x":9} {"x":100}`, ""},
		{"used as text", "in.parquet", file, "", x("bill.total == '9'"), `{"x":true} {"x":false}`, ""},
		{"misspelt", "in.parquet", file, "", x("bill.totl"), "", `did you mean "total"`},
		{"misspelt further down", "in.parquet", file, "", x("bill.lines[0].prise"), "", `did you mean "price"`},
		{"the order of an aggregate", "in.parquet", file, "", steps(`"aggregate", key=[], x="max_by(int(bill.tax), bill.total)"`), `{"x":20}`, ""},
		{"unknown", "in.parquet", file, "", x("bill.customer"), "", `no member "customer"`},
		{"of later files", "in.parquet", file, "", x("get(bill, 'customer')"), `{"x":null} {"x":null}`, ""},
	})
}

// The type of a list does not depend on its values, and null, NaN and infinity survive a copy to each format.
func TestListsWithNullsAndNaN(t *testing.T) {
	type row struct {
		V []*float64 `parquet:"v,list"`
	}
	sum := steps(`"explode", field=v`, `"aggregate", key=[], v="sum(v)", n="count()"`)
	checkAll(t, []fileCase{
		{"without a null", "in.parquet", parquetOf(t, row{[]*float64{new(1.5), new(2.5)}}), "", sum, `{"v":4,"n":2}`, ""},
		{"with a null", "in.parquet", parquetOf(t, row{[]*float64{new(1.5), new(2.5)}}, row{[]*float64{new(3.0), nil}}, row{}), "", sum, `{"v":7,"n":4}`, ""},
	})
	for _, ext := range []string{"parquet", "avro", "arrow"} {
		dir := t.TempDir()
		write(t, dir, "in.parquet", parquetOf(t, row{[]*float64{new(1.5), nil, new(math.NaN()), new(math.Inf(-1))}}))
		run(t, dir, pipelineWith("in.parquet", `@step("derive", w="v")`+"\n\n"+`@step("select", fields=[w])`, "copy."+ext)).wantRows(t)
		run(t, dir, readPipeline("copy."+ext, "")).wantRows(t, `{"w":[1.5,null,"NaN","-Infinity"]}`)
	}
}

func TestWideDecimalsAreTextOnlyOnRequest(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "ids.csv", "id\n7\n8\n")
	run(t, dir, pipelineWith("ids.csv", `@step("cast", id="decimal(38,0)")`, "in.parquet")).wantRows(t)
	run(t, dir, readPipeline("in.parquet", "", `"filter", where="id == '7'"`)).wantError(t, "not defined for decimal and string")
	run(t, dir, readPipeline("in.parquet", `, types=["id=string"]`, `"filter", where="id == '7'"`)).wantRows(t, `{"id":"7"}`)
}

func TestLikelyMistakesInExpressions(t *testing.T) {
	x := func(expression string) []string { return steps(`"derive", x="`+expression+`"`, `"select", fields=[x]`) }
	const names, days = "a,b,a-b,a/b\n4,2,7,8\n", "day\n2024-01-31\n"
	checkAll(t, []fileCase{
		{"a dash in a name", "in.csv", names, "", x("a-b"), "", "`a-b` in backquotes"},
		{"a slash in a name", "in.csv", names, "", x("1 + a/b"), "", "`a/b` in backquotes"},
		{"spaces around the operator", "in.csv", names, "", x("a - b + `a-b`"), `{"x":9}`, ""},
		{"a column that is named like an operator", "in.csv", "a,in\n1,2\n", "", x("a in [1]"), `{"x":true}`, ""},
		{"a month of a date", "in.csv", days, "", x("truncate(day, 'month')"), `{"x":"2024-01-01T00:00:00Z"}`, "write date("},
		{"as a date", "in.csv", days, "", x("date(addMonths(day, 1))"), `{"x":"2024-02-29"}`, ""},
		{"a date in quotes", "in.csv", days, "", x("day >= '2024-01-01' and '2024-01-31' in ['2024-01-31'] and day in ['2024-01-31']"), `{"x":true}`, ""},
		{"no date in quotes", "in.csv", days, "", x("day >= '1.1.2024'"), "", "write it as 2024-01-31"},
		{"days", "in.csv", days, "", x("day + duration('1d12h')"), `{"x":"2024-02-01T12:00:00Z"}`, ""},
		{"escapes of a pattern", "in.csv", "s\na1.2\n", "", x(`replacePattern(s, '\\D', '') + replacePattern(s, '\\\\d\\.', '')`), `{"x":"12a2"}`, ""},
		{"an expression as a key", "in.csv", days, "", steps(`"aggregate", key=["year(day)"], n="count()"`), "", `key=["NAME = year(day)"]`},
		{"other letter case in a pivot", "in.csv", "k,q,n\na,Q1,1\na,q1,2\na,,4\n", "", steps(`"pivot", key=[k], column=q, values=[q1], value="sum(n)"`), `{"k":"a","q1":2}`, "2 of the rows were not counted in any column"},
	})
}

func TestZoneOfAFileIsNotIgnoredSilently(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "c.yaml", "apiVersion: v3.1.0\nkind: DataContract\nschema:\n  - name: P\n    properties:\n"+
		"      - {name: at, logicalType: timestamp, customProperties: [{property: runinkStored, value: us Europe/Berlin}]}\n")
	write(t, dir, "in.csv", "at\n2023-12-31T23:30:00Z\n")
	derive := func(expression string) string { return `@step("derive", at="` + expression + `")` }
	const days = `@step("aggregate", key=[], n="count()") @window(tumbling=1d, time=at`
	for step, want := range map[string]string{
		derive("truncate(at, 'month')"):            "",
		derive("year(at + duration('1h'))"):        "",
		derive("date(at)"):                         "",
		derive("format(at, '2006')"):               "",
		`@step("cast", at=date)`:                   "",
		days + ")":                                 "",
		derive("year(local(at, 'Europe/Berlin'))"): `{"at":2024}`,
		derive("year(local(at, 'UTC'))"):           `{"at":2023}`,
		derive("minute(truncate(at, 'hour'))"):     `{"at":0}`,
		derive("format(at, '15:04Z07')"):           `{"at":"23:30Z"}`,
		days + `, zone="UTC")`:                     `{"window_start":"2023-12-31T00:00:00Z","window_end":"2024-01-01T00:00:00Z","n":1}`,
		sqlStep("SELECT max(at::date) AS d FROM src WHERE date_trunc('month', at) < at"): `{"d":"2023-12-31"}`, // The session's zone is UTC.
	} {
		t.Run(step, func(t *testing.T) {
			got := run(t, dir, strings.Replace(sourceAndStep("in.csv", "", step), `name=src)`, `name=src) @contract("c.yaml")`, 1))
			if want == "" {
				got.wantError(t, "in time zone Europe/Berlin")
			} else {
				got.wantRows(t, want)
			}
		})
	}
}

func TestNameOfAStepIsNotAColumn(t *testing.T) {
	const text, hint = "title,a\nx,1\n", "`name`="
	checkAll(t, []fileCase{
		{"rename", "in.csv", text, "", steps(`"rename", name=title, b=a`), "", hint},
		{"derive", "in.csv", text, "", steps(`"derive", name=title, b=a`), "", hint},
		{"cast", "in.csv", "name,a\n1,1\n", "", steps(`"cast", name=string, a=string`), "", hint},
		{"in backquotes", "in.csv", text, "", steps("\"rename\", `name`=title, b=a"), `{"name":"x","b":1}`, ""},
		{"named after its column", "in.csv", text, "", steps(`"rename", name=a, b=a`, `"derive", name=title, title="upper(title)"`), `{"title":"X","b":1}`, ""},
	})
}

func TestBinaryValuesAreNotText(t *testing.T) {
	type row struct {
		B []byte `parquet:"b"`
	}
	file := parquetOf(t, row{[]byte("ab")})
	x := func(expression string) []string { return steps(`"derive", b="` + expression + `"`) }
	for _, expression := range []string{"upper(b)", "len(b)", "b + 'c'", "b contains 'a'", "b matches 'a'", "substring(b ?? b, 1)", "tryInt(b)"} {
		fileCase{expression, "in.parquet", file, "", x(expression), "", "hexadecimal digits"}.check(t)
	}
	checkAll(t, []fileCase{
		{"joined", "in.parquet", file, "", steps(`"aggregate", key=[], b="string_agg(b, ',')"`), "", "hexadecimal digits"},
		{"in an aggregate", "in.parquet", file, "", steps(`"aggregate", key=[], b="sum(len(b))"`), "", "hexadecimal digits"},
		{"compared", "in.parquet", file, "", x("b != nil and b == 'ab'"), `{"b":true}`, ""},
		{"its digits", "in.parquet", file, "", x("len(string(b))"), `{"b":6}`, ""},
	})
}

func TestFloat32AndDecimal(t *testing.T) {
	type row struct {
		F float32 `parquet:"f"`
		D string  `parquet:"d"`
	}
	file, decimal := parquetOf(t, row{19.99, "19.99"}, row{0.1, "0.20"}), `"cast", d="decimal(2)"`
	checkAll(t, []fileCase{
		{"equal", "in.parquet", file, "", steps(decimal, `"filter", where="f == d"`), `{"f":19.99,"d":19.99}`, ""},
		{"less", "in.parquet", file, "", steps(decimal, `"filter", where="d > f"`), `{"f":0.1,"d":0.20}`, ""},
		{"in", "in.parquet", file, "", steps(decimal, `"filter", where="f in [d]"`), `{"f":19.99,"d":19.99}`, ""},
		{"cast", "in.parquet", file, "", steps(`"cast", f="decimal(2)"`, `"select", fields=[f]`), `{"f":19.99} {"f":0.10}`, ""},
		{"types", "in.parquet", file, `, types=["f=decimal(2)"]`, steps(`"select", fields=[f]`), `{"f":19.99} {"f":0.10}`, ""},
	})
}

func TestIntegersTooLargeForAFloat(t *testing.T) {
	const text, changed = "id,f\n9007199254740993,0.5\n,1.5\n", "9007199254740993 to a float without changing it"
	derived := func(expression string) []string { return steps(`"derive", x="`+expression+`"`, `"select", fields=[x]`) }
	for _, expression := range []string{"id ?? f", "f < 1 ? id : f", "max(id ?? 0, f)"} {
		dir := t.TempDir()
		write(t, dir, "in.csv", text)
		dsl := readPipeline("in.csv", "", derived(expression)...)
		if got := run(t, dir, dsl); got.err != nil || strings.Join(got.rows, " ") != `{"x":1.5}` || !strings.Contains(strings.Join(got.deadLetters, ""), changed) {
			t.Errorf("%s: rows = %s, dead letters = %s, err = %v; want x=1.5 and a dead letter with %q", expression, got.rows, got.deadLetters, got.err, changed)
		}
	}
	dir := t.TempDir()
	write(t, dir, "in.csv", text)
	withoutDLQ := strings.NewReplacer(`@dlq("file://bad.jsonl")`, "", `out.jsonl"`, `out.jsonl", on_error=fail`)
	run(t, dir, withoutDLQ.Replace(readPipeline("in.csv", ", on_error=fail", derived("id ?? f")...))).wantError(t, changed)
	checkAll(t, []fileCase{
		{"not chosen", "in.csv", text, "", derived("f ?? id"), `{"x":0.5} {"x":1.5}`, ""},
		{"requested", "in.csv", text, "", derived("float(id) ?? f"), `{"x":9007199254740992} {"x":1.5}`, ""},
		{"within arithmetic", "in.csv", text, "", derived("(id ?? f) * 0"), `{"x":0} {"x":0}`, ""},
	})
}

func TestIntegersWithAnExponent(t *testing.T) {
	const types, strict = `, types=["n=int"]`, ", on_error=fail"
	checkAll(t, []fileCase{
		{"as R writes them", "in.csv", "n\n4e+05\n-1.5e+07\n", types, nil, `{"n":400000} {"n":-15000000}`, ""},
		{"with a fraction", "in.csv", "n\n1.25e+01\n", types + strict, nil, "", "not an integer"},
		{"cut off by Excel", "in.csv", "n\n1.23457E+11\n", types + strict, nil, "", "not an integer"},
	})
}

func TestNumbersThatAFloatWouldChange(t *testing.T) {
	const text = "id,d,f,k\n9007199254740993,9007199254740993.5,0.5,a\n,,1.5,a\n"
	const types = `, types=["d=decimal(1)"]`
	derived := func(expression string) []string { return steps(`"derive", x="`+expression+`"`, `"select", fields=[x]`) }
	aggregated := func(call string) []string { return steps(`"aggregate", key=[], x="` + call + `"`) }
	for _, tc := range []struct {
		steps []string
		want  string
	}{
		{derived("d ?? f"), `{"x":1.5}`},
		{derived("f < 1 ? d : f"), `{"x":1.5}`},
		{derived("max(d ?? 0, f)"), `{"x":1.5}`},
		{derived("-coalesce(d, f)"), `{"x":-1.5}`},
		{derived("string(id ?? f)"), `{"x":"1.5"}`},
		{derived("f < 1 ? 9007199254740993 : f"), `{"x":1.5}`},
		{aggregated("max(id ?? f)"), `{"x":1.5}`},
		{aggregated("first(d ?? f)"), `{"x":1.5}`},
		{aggregated("count_distinct(f < 1 ? id : f)"), `{"x":1}`},
		{steps(`"pivot", key=[], column=k, values=[a], value="max(id ?? f)"`), `{"a":1.5}`},
	} {
		dir := t.TempDir()
		write(t, dir, "in.csv", text)
		got := run(t, dir, readPipeline("in.csv", types, tc.steps...))
		if got.err != nil || strings.Join(got.rows, " ") != tc.want || !strings.Contains(strings.Join(got.deadLetters, ""), "to a float without changing it") {
			t.Errorf("%s: rows = %s, dead letters = %s, err = %v; want %s and a dead letter for the inexact float", tc.steps[0], got.rows, got.deadLetters, got.err, tc.want)
		}
	}
	checkAll(t, []fileCase{
		{"an ordinary decimal", "in.csv", "d,f\n0.1,0.5\n,1.5\n", types, derived("d ?? f"), `{"x":0.1} {"x":1.5}`, ""},
		{"a long decimal that fits", "in.csv", "d,f\n9007199254740992.0,0.5\n", types, derived("d ?? f"), `{"x":9007199254740992}`, ""},
		{"not the minimum", "in.csv", text, types, derived("min(d, f)"), `{"x":0.5} {"x":null}`, ""},
		{"requested", "in.csv", text, types, aggregated("max(float(id) ?? f)"), `{"x":9007199254740992}`, ""},
	})
}

func TestPathsIntoLists(t *testing.T) {
	const lists = `{"a":[[{"b":1},{"b":2}]]}` + "\n" + `{"a":[]}` + "\n"
	const text = `{"a":[{"b":1},{"b":2}],"o":{"l":[{"b":3},{"b":4}],"*":5}}` + "\n" + `{"a":[],"o":{"l":[]}}` + "\n"
	x := func(expression string) []string {
		return steps(`"derive", x="`+expression+`"`, `"select", fields=[x]`, `"limit", n=1`)
	}
	checkAll(t, []fileCase{
		{"a star", "in.jsonl", text, "", x("get(a, '*.b')"), "", "does not support wildcards"},
		{"brackets", "in.jsonl", text, "", x("get(o, 'l[0].b')"), "", "does not support wildcards"},
		{"JSONPath", "in.jsonl", text, "", x("get(o, '$.l')"), "", "does not support wildcards"},
		{"a key that is a star", "in.jsonl", text, "", x("o['*']"), `{"x":"5"}`, ""},
		{"a column of lists", "in.jsonl", text, "", x("a.b"), "", `a[0].b, or produce one row per element with @step("explode", field="a")`},
		{"a nested list", "in.jsonl", text, "", x("o.l.b"), "", `NAME="json(o.l)"`},
		{"explode of a part", "in.jsonl", text, "", steps(`"explode", field="o.l"`), "", `NAME="json(o.l)"`},
		{"a list of lists", "in.jsonl", lists, "", x("a.b"), "", "a[0][0].b"},
		{"one index for two levels", "in.jsonl", lists, "", x("a[0].b"), "", "a[0][0].b"},
		{"one explode for two levels", "in.jsonl", lists, "", append(steps(`"explode", field=a`), x("a.b")...), "", "a[0].b"},
		{"two indexes", "in.jsonl", lists, "", x("a[0][1].b"), `{"x":"2"}`, ""},
		{"two explodes", "in.jsonl", lists, "", append(steps(`"explode", field=a`, `"explode", field=a, name=again`), x("a.b")...), `{"x":"1"}`, ""},
		{"the hint works", "in.jsonl", text, "", append(steps(`"derive", l="json(o.l)"`, `"explode", field=l`), x("l.b")...), `{"x":"3"}`, ""},
	})
}
