package acceptance

import (
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

func TestOneShapeInAllRows(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const orders = `<orders shop="s"><order id="1"><by>Ada</by><item><sku>A</sku></item><item><sku>B</sku></item><paid>1</paid></order>` +
		`<order id="2"><by>Bo</by><item><sku>C</sku></item><paid>0</paid></order><order id="3"><by>Cy</by></order></orders>`
	const mixed = `{"id":1,"item":[{"a":1,"b":2},{"a":3}]}` + "\n" + `{"id":2,"item":{"a":4,"b":5}}` + "\n" + `{"id":3,"item":"x"}` + "\n"
	late := "<r>" + strings.Repeat("<p><t>a</t></p>", 80_000) + "<p><t>b</t><t>c</t></p></r>"
	checkAll(t, []fileCase{
		{"one element", "in.xml", orders, "", steps(`"explode", field=item`, `"derive", sku="item.sku"`, `"select", fields=[id, sku]`), `{"id":1,"sku":"A"} {"id":1,"sku":"B"} {"id":2,"sku":"C"}`, ""},
		{"count and index", "in.xml", orders, "", steps(`"derive", n="count(item)", sku="item[0].sku"`, `"select", fields=[n, sku]`), `{"n":2,"sku":"A"} {"n":1,"sku":"C"} {"n":null,"sku":null}`, ""},
		{"a member of a list", "in.xml", orders, "", steps(`"derive", sku="item.sku"`, `"select", fields=[sku]`), "", "[0].sku"},
		{"a member of a list further down", "in.xml", `<r><p><a><t n="x"/><t n="y"/></a></p><p><a><t n="z"/></a></p></r>`, "", steps(`"derive", a="a.t.n"`), "", "a.t[0].n"},
		{"JSON: null elements", "in.jsonl", `{"l":[9,null,10]}`, "", steps(`"explode", field=l`, `"aggregate", key=[], n="count(l)", sum="sum(float(l))", rows="count()"`), `{"n":2,"sum":19,"rows":3}`, ""},
		{"JSON: null among objects", "in.jsonl", `{"l":[{"a":1},null]}` + "\n" + `{"l":[]}`, "", steps(`"explode", field=l`, `"filter", where="l == nil"`), `{"l":null}`, ""},
		{"JSON: sorted", "in.jsonl", `{"l":[9,null,10]}`, "", steps(`"explode", field=l`, `"sort", by=[l]`), "", "as text, but it is JSON"},
		{"JSON: parts that are added", "in.jsonl", `{"s":{"a":9,"b":10}}`, "", steps(`"derive", s="s.a + s.b"`), "", "concatenates s.a as text"},
		{"JSON: parts with a type", "in.jsonl", `{"s":{"a":9,"b":10}}`, "", steps(`"derive", s="int(s.a) + int(s.b)"`), `{"s":19}`, ""},
		{"JSON: a list further down", "in.jsonl", `{"s":{"l":[1]}}`, "", steps(`"derive", s="s.l"`, `"explode", field=s`), "", "json("},
		{"further down", "in.xml", `<r><p><l><t>a</t><t>b</t></l></p><p><l><t>c</t></l></p></r>`, "", nil, `{"l":{"t":["a","b"]}} {"l":{"t":["c"]}}`, ""},
		{"beyond the first MiB", "in.xml", late, "", steps(`"explode", field=t`, `"aggregate", key=[t], n="count()"`), `{"t":"a","n":80000} {"t":"b","n":1} {"t":"c","n":1}`, ""},
		{"a value that is an object elsewhere", "in.xml", `<r><p><c><city>Oslo</city></c></p><p><c><city l="it">Rome</city></c></p></r>`, "", steps(`"derive", c="c.city == 'Oslo'"`), "", ".text"},
		{"its own text", "in.xml", `<r><p><c><city>Rome</city></c></p><p><c><city l="it">Rome</city></c></p></r>`, "", steps(`"derive", c="c.city.text == 'Rome'"`), `{"c":true} {"c":true}`, ""},
		{"a value that repeats elsewhere", "in.xml", `<r><p><c><tel>a</tel></c></p><p><c><tel>b</tel><tel>c</tel></c></p></r>`, "", steps(`"derive", c="c.tel == 'a'"`), "", "select one element with [0]"},
		{"as it is written", "in.xml", `<r><p><c><tel>a</tel></c></p><p><c><tel>b</tel><tel>c</tel></c></p></r>`, `, as_written=["c/tel"]`, steps(`"derive", c="c.tel == 'a'"`), `{"c":true} {"c":false}`, ""},
		{"the text of a column", "in.xml", `<r><p><v>2</v></p><p><v of="m">9</v></p></r>`, "", steps(`"derive", v="string(v)"`, `"limit", n=1`), "", "append .text"},
		{"a value beside a child", "in.xml", `<r><p><v>12 <unit>kg</unit></v></p><p><v><unit>g</unit>9</v></p></r>`, "", steps(`"derive", v="v.text"`), `{"v":"12"} {"v":"9"}`, ""},
		{"JSON: only objects", "in.jsonl", `{"m":{"a":1,"b":2}}`, "", steps(`"explode", field=m`), `{"m":{"a":1,"b":2}}`, "derive values(m)"},
		{"JSON: their values", "in.jsonl", `{"m":{"a":1,"b":2}}`, "", steps(`"derive", m="values(m)"`, `"explode", field=m`), `{"m":1} {"m":2}`, ""},
		{"lists=", "in.xml", `<r><p><t>a</t></p><p><t>b</t></p></r>`, ", lists=[t]", nil, `{"t":["a"]} {"t":["b"]}`, ""},
		{"an optional attribute", "in.xml", `<r><p><v of="m">9</v></p><p><v>2</v></p><p><v/></p></r>`, "", nil, `{"v":{"of":"m","text":9}} {"v":{"text":2}} {"v":null}`, ""},
		{"in a list", "in.xml", `<r><p><v of="m">9</v><v>1</v></p><p><v>2</v></p></r>`, "", nil, `{"v":[{"of":"m","text":9},{"text":1}]} {"v":[{"text":2}]}`, ""},
		{"namespaces", "in.xml", `<r xmlns:a="u"><p><a:link h="x"/><link>y</link><a:id>1</a:id></p><p><link>z</link></p></r>`, "", nil, `{"a:link":{"h":"x"},"link":"y","id":1} {"a:link":null,"link":"z","id":null}`, ""},
		{"attributes of two namespaces", "in.xml", `<r xmlns:x="u"><p id="1" x:id="a"/><p x:id="b"/></r>`, "", nil, `{"id":1,"x:id":"a"} {"id":null,"x:id":"b"}`, ""},
		{
			"marked text", "in.xml", `<r><p><t>Turn <b>it <i>left</i></b>, now</t></p><p><t><b>Stop</b></t></p><p><t>Done</t></p></r>`, "", steps(`"derive", t="t.text"`),
			`{"t":"Turn it left, now"} {"t":"Stop"} {"t":"Done"}`, "",
		},
		{
			"parents", "in.xml", orders, ", element=item, parents=true", steps(`"filter", where="sku != 'B'"`),
			`{"sku":"A","orders_shop":"s","order_id":1,"order_by":"Ada","order_paid":1} {"sku":"C","orders_shop":"s","order_id":2,"order_by":"Bo","order_paid":0}`, "",
		},
		{"JSON: explode", "in.jsonl", mixed, "", steps(`"explode", field=item`), `{"id":1,"item":{"a":1,"b":2}} {"id":1,"item":{"a":3}} {"id":2,"item":{"a":4,"b":5}} {"id":3,"item":"x"}`, ""},
		{"JSON: count", "in.jsonl", mixed, "", steps(`"derive", item="count(item)"`), `{"id":1,"item":2} {"id":2,"item":1} {"id":3,"item":1}`, ""},
		{"JSON: index", "in.jsonl", mixed, "", steps(`"derive", item="item[0].a"`), `{"id":1,"item":"1"} {"id":2,"item":"4"} {"id":3,"item":null}`, ""},
		{"JSON: a copy", "in.jsonl", mixed, "", nil, strings.ReplaceAll(strings.TrimSpace(mixed), "\n", " "), ""},
	})
}

// A list in a contract accepts a single element, and a JSON column has the same shape in all rows of a document.
func TestShapesWithAContract(t *testing.T) {
	dir := contractsModule(t)
	write(t, dir, "c.yaml", "apiVersion: v3.1.0\nkind: DataContract\nschema:\n  - name: P\n    properties:\n"+
		"      - {name: tag, logicalType: array, items: {logicalType: string}}\n      - {name: price, logicalType: object}\n")
	write(t, dir, "in.xml", `<r><p><tag>a</tag><price of="USD">1</price></p><p><tag>b</tag><price>2</price></p></r>`)
	run(t, dir, strings.Replace(readPipeline("in.xml", ""), `"in")`, `"in") @contract("c.yaml")`, 1)).wantRows(t,
		`{"tag":["a"],"price":{"of":"USD","text":1}}`, `{"tag":["b"],"price":{"text":2}}`)
}

func TestQuotesInNestedListStringsAreReported(t *testing.T) {
	const text, quotes = `{"data":{"item":{"tags":["a","b"],"sizes":[1,2]}}}` + "\n", "keep their quotes"
	exploded := func(list string, extraSteps ...string) []string {
		return append(steps(`"derive", x="json(data.item.`+list+`)"`, `"explode", field=x`, `"select", fields=[x]`), extraSteps...)
	}
	checkAll(t, []fileCase{
		{"string", "in.jsonl", text, "", exploded("tags", `"derive", x="string(x)"`), "", quotes},
		{"cast", "in.jsonl", text, "", exploded("tags", `"cast", x=string`), "", quotes},
		{"declared JSON", "in.jsonl", text, `, types=["data=json"]`, exploded("tags", `"cast", x=string`), `{"x":"\"a\""} {"x":"\"b\""}`, ""},
		{"the hint", "in.jsonl", text, "", exploded("tags", `"derive", x="get(x, '')"`), `{"x":"a"} {"x":"b"}`, ""},
		{"a sink in JSON", "in.jsonl", text, "", exploded("tags"), `{"x":"a"} {"x":"b"}`, ""},
		{"numbers", "in.jsonl", text, "", exploded("sizes", `"cast", x=string`), `{"x":"1"} {"x":"2"}`, ""},
	})
	dir := t.TempDir()
	write(t, dir, "in.jsonl", text)
	run(t, dir, strings.Replace(readPipeline("in.jsonl", "", exploded("tags")...), "out.jsonl", "out.csv", 1)).wantError(t, quotes)
}

func TestValuesAroundTheRowsStaySingle(t *testing.T) {
	const around = `<flow><request><user><id>u1</id><role>a</role><role>b</role></user></request><bin n="1"/><bin n="2"/></flow>`
	const user = `"flow_request":{"user":{"id":"u1","role":["a","b"]}}`
	checkAll(t, []fileCase{{"two levels down", "in.xml", around, ", parents=true, element=bin", nil, `{"n":1,` + user + `} {"n":2,` + user + `}`, ""}})
	const orders = `<all><order><tag>x</tag><item n="1"/></order><order><tag>y</tag><tag>z</tag><item n="2"/></order></all>`
	checkAll(t, []fileCase{{"repeated", "in.xml", orders, ", parents=true, element=item", nil, "", "<tag> repeats within <order>"}})
}
