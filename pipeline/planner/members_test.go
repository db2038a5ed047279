package planner_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/scripttest"
)

type (
	order struct {
		ID     int64            `parquet:"id"`
		Buyer  *buyer           `parquet:"buyer,optional"`
		Items  []item           `parquet:"items,list"`
		Tags   []string         `parquet:"tags,list"`
		Labels map[string]int64 `parquet:"labels"`
		Shop   *string          `parquet:"shop,optional,dict"`
		Note   *string          `parquet:"note,optional"`
		Paid   int64            `parquet:"paid,optional,timestamp(microsecond)"`
		Sent   int64            `parquet:"sent,optional,dict,timestamp(millisecond)"`
	}
	buyer struct {
		Age   *int32  `parquet:"age,optional"`
		Name  string  `parquet:"name"`
		Score float64 `parquet:"score"`
		Since int64   `parquet:"since,timestamp(microsecond)"`
		Home  *home   `parquet:"home,optional"`
	}
	home struct {
		City  string  `parquet:"city,dict"`
		Rooms []int32 `parquet:"rooms,list"`
	}
	item struct {
		SKU   string  `parquet:"sku,dict"`
		Qty   *int64  `parquet:"qty,optional"`
		Sizes []int64 `parquet:"sizes,list"`
	}
)

func nullEvery[T any](period, i int, v T) *T {
	if i%period == 0 {
		return nil
	}
	return &v
}

func orderOf(i int) order {
	o := order{
		ID: int64(i), Shop: nullEvery(23, i, fmt.Sprint("shop", i%4)), Note: nullEvery(2, i, fmt.Sprint("note", i)),
		Paid: int64(i%19-9) * 1_500_001, Sent: int64(i%7-3) * 1500, Labels: map[string]int64{fmt.Sprint("k", i%3): int64(i)},
		Buyer: nullEvery(11, i, buyer{
			nullEvery(5, i, int32(i%90)), fmt.Sprintf("é\"%d", i), 1 / float64(i-12), int64(i-50) * 700_001,
			nullEvery(7, i, home{fmt.Sprint("city", i%3), []int32{1, int32(i)}[:i%3]}),
		}),
	}
	for k := range i % 4 {
		o.Items, o.Tags = append(o.Items, item{fmt.Sprint("sku", k+i%2), nullEvery(3, i+k, int64(k)), []int64{7, int64(i)}[:k]}), append(o.Tags, fmt.Sprint("t", k))
	}
	return o
}

// writeOrders writes a file with small pages, so that a part has several.
func writeOrders(t *testing.T, rows int, groupRows int64, change func(*order)) (dir string, f *parquet.File) {
	t.Helper()
	var file bytes.Buffer
	w := parquet.NewGenericWriter[order](&file, parquet.PageBufferSize(400), parquet.MaxRowsPerRowGroup(groupRows))
	for i := range rows {
		o := orderOf(i)
		if change != nil {
			change(&o)
		}
		if _, err := w.Write([]order{o}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	writeFile(t, dir, "orders.parquet", file.String())
	f, err := parquet.OpenFile(bytes.NewReader(file.Bytes()), int64(file.Len()))
	if err != nil {
		t.Fatal(err)
	}
	return dir, f
}

const ordersSource = "@source(\"file://orders.parquet\")\n"

// A step that cannot defer columns turns them into JSON text, which defines the results.
func TestMembersMatchTheirText(t *testing.T) {
	dir, _ := writeOrders(t, 300, 200, nil)
	var pipelines []string
	for _, x := range []string{
		"buyer.name", "buyer.age", "buyer.age + 1", "int(buyer.age)", "buyer.score * 2", "tryFloat(buyer.score)", "buyer.since", "year(buyer.since)",
		"buyer.home.city", "buyer.home", "json(buyer.home)", "json(buyer.home).city", "buyer.home == nil", "buyer == nil", "count(buyer)",
		"count(json(buyer.home.rooms))", "count(items)", "items[1].qty", "items[2].sizes[1]", "get(items, 'sku')", "get(buyer, '0.name')",
		"get(buyer, 'none')", "tags[1]", "'t1' in tags", "labels.k1", "id % 9 == 1 ? buyer.name : shop",
	} {
		pipelines = append(pipelines, `@step("derive", x="`+x+`") @step("select", fields=[id, x])`)
	}
	for _, steps := range append(pipelines,
		`@step("explode", field="tags") @step("aggregate", key=[tags, shop, sent], n="count()")`,
		`@step("explode", field="tags", outer=true) @step("select", fields=[id, tags, note, buyer])`,
		`@step("explode", field="items", outer=true) @step("derive", x="6 % int(items.qty)", y="buyer.name") @step("select", fields=[x, y])`,
		`@step("explode", field="items") @step("derive", x="json(items.sizes)") @step("explode", field="x", name="inner") @step("select", fields=[id, x])`,
		`@step("sort", by=["-id"]) @step("derive", x="6 % int(buyer.age)") @step("select", fields=[x])`,
		`@step("derive", city="buyer.home.city") @step("aggregate", key=[city], n="max(buyer.name)")`,
	) {
		for _, nulls := range []string{"", "@nulls(sql)"} {
			source, steps := nulls+"\nScenario: orders\n"+ordersSource, `@step("filter", where="id != 3")`+"\n"+strings.ReplaceAll(steps, " @", "\n@")
			want, _, _ := run(t, dir, source+apart+steps, 0)
			if got, _, _ := run(t, dir, source+steps, 0); !reflect.DeepEqual(got, want) || want.rows == "" {
				t.Errorf("%s %s:\ngot %.300q, %.300q\nwant %.300q, %.300q", nulls, steps, got.rows, got.rejected, want.rows, want.rejected)
			}
		}
	}
}

func TestNullsAndTimesAcrossPages(t *testing.T) {
	const rows = 5000
	dir, _ := writeOrders(t, rows, rows, nil)
	got, _, _ := run(t, dir, ordersSource+`@step("filter", where="id % 3 != 1")`, 0)
	lines := json.NewDecoder(strings.NewReader(got.rows))
	for i := range rows {
		if i%3 == 1 {
			continue
		}
		row := struct {
			Shop, Note *string
			Tags       []string
			Paid, Sent time.Time // a null leaves them unchanged
		}{Paid: time.Unix(0, 0), Sent: time.Unix(0, 0)}
		if err := lines.Decode(&row); err != nil {
			t.Fatal(err)
		}
		if o := orderOf(i); !reflect.DeepEqual([]any{row.Shop, row.Note, row.Paid.UnixMicro(), row.Sent.UnixMilli()}, []any{o.Shop, o.Note, o.Paid, o.Sent}) || !slices.Equal(row.Tags, o.Tags) {
			t.Fatalf("got %+v, want %+v", row, o)
		}
	}
}

func TestUnneededPagesAreNotRead(t *testing.T) {
	for _, tc := range []struct{ steps, leaf, read string }{
		{`@step("aggregate", key=[], x="max(buyer.home.city)")`, "buyer.age", ""},
		{`@step("explode", field="items") @step("aggregate", key=[], x="max(items.sku)")`, "items.list.element.qty", ""},
		{`@step("filter", where="string(id) == '150'")`, "paid", "1"},
	} {
		dir, file := writeOrders(t, 300, 100, nil)
		steps := ordersSource + strings.ReplaceAll(tc.steps, " @", "\n@")
		want, _, _ := run(t, dir, steps, 0)
		leaf, _ := file.Schema().Lookup(strings.Split(tc.leaf, ".")...)
		corruptExcept(t, filepath.Join(dir, "orders.parquet"), file, leaf.ColumnIndex, tc.read)
		if got, _, _ := run(t, dir, steps, 0); !reflect.DeepEqual(got, want) || leaf.ColumnIndex == 0 {
			t.Errorf("%s: got %+v, want %+v", tc.steps, got, want)
		}
	}
}

func TestErrorsInLateColumns(t *testing.T) {
	dir, file := writeOrders(t, 300, 100, func(o *order) {
		if o.ID == 250 {
			o.Note = new("\xff")
		}
	})
	if got, _, _ := run(t, dir, ordersSource+`@step("filter", where="string(id) == '5'")`, 0); !strings.Contains(got.rejected, `"offset":250`) {
		t.Errorf("dead letters = %q, want row 250, although the filter would drop it", got.rejected)
	}
	corruptExcept(t, filepath.Join(dir, "orders.parquet"), file, 1, "02")
	for id, want := range map[string]string{"250": "orders at row 250", "150": `source orders: read Parquet file: column "buyer"`} {
		_, err := scripttest.Run(t.Context(), dir, `@source("file://orders.parquet", on_error=fail)

@step("filter", where="id == `+id+`")

@sink("file://out.jsonl", on_error=fail)`, scripttest.Modes[0])
		if !strings.Contains(strings.ReplaceAll(fmt.Sprint(err), ".parquet", ""), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestDeadLettersKeepOmittedColumns(t *testing.T) {
	dir, _ := writeOrders(t, 600, 250, func(o *order) {
		if o.ID == 300 {
			o.Note = new("\xff")
		}
	})
	if err := os.Link(filepath.Join(dir, "orders.parquet"), filepath.Join(dir, "orders2.parquet")); err != nil {
		t.Fatal(err)
	}
	const source = "@source(\"file://orders*.parquet\")\n"
	for _, steps := range []string{
		`@step("sort", by=[shop, "-id"])`,
		`@step("filter", where="id > 260") @step("window", key=[shop], by=[id], total="sum(id)")`,
		`@step("top", n=40, key=[shop], by=["-id"])`,
		`@step("rename", sent="paid", paid="sent") @step("cast", id="int32") @step("sort", by=["-id"]) @step("limit", n=700, offset=3)`,
		`@step("sort", by=[shop]) @step("derive", shop="7 % (id % 50)", name="first") @step("sort", by=[id], name="again")`,
	} {
		steps = strings.ReplaceAll(steps+` @step("derive", x="7 % (id % 37)") @step("select", fields=[x])`, " @", "\n@")
		want, _, _ := run(t, dir, source+apart+steps, 0)
		for _, memory := range []int64{0, 64 << 10} {
			if got, notes, _ := run(t, dir, source+steps, memory); !reflect.DeepEqual(got, want) || !strings.Contains(notes, "omits") {
				t.Errorf("%s:\ngot %.1500s\nwant %.1500s\nnotes, which must mention omitted columns: %s", steps, got.rejected, want.rejected, notes)
			}
		}
	}
}

func TestPushdownInEveryMode(t *testing.T) {
	dir, _ := writeOrders(t, 900, 150, nil)
	writeFile(t, dir, "keys.csv", "key,word\n7,a\n403,b\n410,a\n895,c\n")
	for _, steps := range []string{
		`@step("explode", field="items") @step("derive", x="6 % int(items.qty)", y="buyer.home.city") @step("select", fields=[x, y, word])`,
		`@step("filter", where="id > 400") @step("explode", field="tags") @step("limit", n=3, offset=1)`,
		`@step("sort", by=[word, "-id"]) @step("limit", n=3) @step("derive", x="7 % (id - 7)") @step("select", fields=[x])`,
	} {
		dsl := `@source("file://orders.parquet", on_error=fail) @source("file://keys.csv") @step("join", from="orders", with="keys", on="id=key", on_error=skip) ` +
			steps + ` @sink("file://out.jsonl") @dlq("file://bad.jsonl")`
		want := ""
		for _, m := range scripttest.Modes {
			_, runErr := scripttest.Run(t.Context(), dir, strings.ReplaceAll(dsl, " @", "\n\n@"), m)
			rows, rowsErr := os.ReadFile(filepath.Join(dir, "out.jsonl"))
			rejected, err := os.ReadFile(filepath.Join(dir, "bad.jsonl"))
			if err := errors.Join(runErr, rowsErr, err); err != nil || len(rows) == 0 {
				t.Fatal(steps, m.Name, err)
			}
			got := fmt.Sprint(string(rows), bytes.Count(rejected, []byte("\n")))
			if want = cmp.Or(want, got); got != want {
				t.Errorf("%s, %s: got %s, want %s", steps, m.Name, got, want)
			}
		}
	}
}
