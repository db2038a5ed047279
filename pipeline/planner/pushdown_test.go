package planner_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func writeFile(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// Each pipeline gives the same rows and dead letters after the row groups that it must skip have been corrupted.
func TestUnneededRowGroupsAreNotRead(t *testing.T) {
	const all = "0123456789"
	for _, tc := range []struct{ name, steps, read string }{
		{"limit", `@step("limit", n=3, offset=99)`, "01"},
		{"limit after a filter", `@step("filter", where="shop endsWith '2 1'") @step("limit", n=3)`, "012"},
		{"limit after dead letters", `@step("derive", x="10 % (id - 900)") @step("limit", n=3)`, all},
		{"swapped names", `@step("rename", id="price", price="id") @step("filter", where="price < 100")`, "0"},
		{"copy", `@step("derive", copy="id", id="7") @step("filter", where="copy > 899 and id == 7")`, "9"},
		{"filter after dead letters", `@step("derive", x="10 % (id - 900)") @step("filter", where="id < 5")`, all},
		{"few keys", `@step("join", with="few", on="id=key", on_error=skip)`, "18"},
		{"text keys", `@step("join", with="few", on="shop=name", kind=semi)`, "4"},
		{"many keys", `@step("join", with="many", on="id=key", kind=semi)`, "27"},
		{"second join", `@step("join", with="few", on="shop=name", kind=left, name="first") @step("join", with="many", on="id=key", kind=semi)`, "27"},
		{"unmatched dead letters", `@step("join", with="few", on="id=key")`, all},
		{"anti join", `@step("join", with="few", on="id=key", kind=anti)`, all},
		{"filter after a join", `@step("join", with="few", on="id=key", kind=left) @step("filter", where="id > 799 and name != nil")`, "89"},
		{"filter after a full join", `@step("join", with="few", on="id=key", kind=full) @step("filter", where="price == nil")`, all},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "sales.parquet")
			file := writeSales(t, path)
			writeFile(t, dir, "few.csv", "key,name\n199,shop-4 1\n800,x\n5000,y\n")
			writeFile(t, dir, "many.csv", "key\n"+strings.Repeat("250\n750\n", 600))
			sources := ""
			for _, name := range []string{"few", "many"} {
				if strings.Contains(tc.steps, name) {
					sources += "@source(\"file://" + name + ".csv\")\n"
				}
			}
			sources += "@source(\"file://sales.parquet\", on_error=fail)\n@step(\"select\", from=\"sales\", fields=[id, shop, price])\n"
			steps := strings.ReplaceAll(tc.steps, " @", "\n@")
			want, _, _ := run(t, dir, sources+apart+steps, 0)
			corruptExcept(t, path, file, 0, tc.read)
			if got, _, _ := run(t, dir, sources+steps, 0); got.rows != want.rows || got.rejected != want.rejected || want.rows == "" {
				t.Errorf("got %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestLimitStopsReadingText(t *testing.T) {
	dir := t.TempDir()
	for i := range 20 {
		writeFile(t, dir, fmt.Sprintf("in%02d.csv", i), fmt.Sprintf("n\n%d\n%[1]d\n", i))
	}
	for onError, read := range map[string]int64{"fail": 6, "dlq": 40} {
		got, _, _ := run(t, dir, `@source("file://in*.csv", name="in", on_error=`+onError+")\n"+`@step("limit", n=2, offset=3)`, 0)
		if got.rows != "{\"n\":1}\n{\"n\":2}\n" || got.counts["in"].In != read {
			t.Errorf("on_error=%s: got %+v, want rows 1 and 2 of %d", onError, got, read)
		}
	}
}

func TestFilterRunsBeforeJoin(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "left.csv", "k,n\n1,1\n1,\n2,5\n1,6\n3,1\n")
	writeFile(t, dir, "right.csv", "k,m\n1,1\n2,0\n")
	for onError, joined := range map[string]int64{"skip": 2, "dlq": 5} {
		got, _, _ := run(t, dir, `@nulls(sql)
Scenario: early
@source("file://right.csv")
@source("file://left.csv")
@step("join", from="left", with="right", on="k=k", on_error=`+onError+`)
@step("rename", size="n")
@step("filter", where="size > 4 and m > 0")`, 0)
		if got.rows != `{"k":1,"size":6,"m":1}`+"\n" || got.counts["join"].In != joined+2 {
			t.Errorf("on_error=%s: got %+v, want one row, and %d left rows in the join", onError, got, joined)
		}
	}
}

// The rules of queries apply to steps, and keep their rows and dead letters.
func TestSharedRules(t *testing.T) {
	const (
		ranks = `@step("window", from=t, key=[k], by=[n], r="rank()")`
		join  = `@step("join", from=t, with=u, on=k, kind=left)`
	)
	dir := t.TempDir()
	writeFile(t, dir, "t.csv", "k,n\n1,3\n1,1\n1,1\n2,5\n1,6\n2,0\n2,7\n")
	for _, tc := range []struct{ step, where, note string }{
		{ranks, "r <= 2", "keeps only the ranks up to 2"},
		{ranks, "k == 1 and 3 > r", "keeps only the ranks up to 3"},
		{ranks, "r == 1 or k == 2", ""},
		{ranks, "1 % (n - 7) == 1 and r == 1", ""},
		{join, "n > 1 and u_n == 3 or n > 1 and u_n == 0", "first drops rows"},
		{join, "1 % n == 1 and k == 1", ""},
		{strings.Replace(join, "with=u", "with=t", 1), "t_n > 1", ""},
	} {
		dsl := "@nulls(sql)\nScenario: s\n@source(\"file://t.csv\", name=u)\n@discard(x)\n@source(\"file://t.csv\")\n" + tc.step + "\n"
		filter := fmt.Sprintf(`@step("filter", where=%q)`, tc.where)
		want, _, _ := run(t, dir, dsl+apart+filter, 0)
		got, notes, _ := run(t, dir, dsl+filter, 0)
		if tc.step == join && tc.note != "" { // An early filter lowers the counts.
			got.counts = want.counts
		}
		if !reflect.DeepEqual(got, want) || !strings.Contains(notes, tc.note) {
			t.Errorf("%s: got %+v\nwant %+v\nnotes: %s", tc.where, got, want, notes)
		}
	}
}
