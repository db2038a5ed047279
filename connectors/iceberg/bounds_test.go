package iceberg

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/apache/iceberg-go"

	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/testenv"
)

// The files have no statistics, so only their partitions can exclude them.
func TestPartitionsSkipFiles(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	connectortest.InstallConnector(t, "iceberg")
	type query struct {
		where, want string
		read        int64
	}
	const id = "f79c3e09-677c-4bbd-a479-3f349cb785e7"
	for _, tc := range []struct {
		typ, transform string
		files          map[any]string // by partition
		queries        []query
	}{
		{"int", "bucket(16, x)", map[any]string{int32(3): "34", int32(4): "1", int32(8): "-1"}, []query{
			{"x = 34", "34", 1},
			{"-1 = x", "-1", 1},
			{"x IN (1, 34)", "1 34", 2},
			{"x = 1 OR x < 0", "-1 1", 3},
			{"x NOT IN (1, 34)", "-1", 3},
			{"x = 34.0", "34", 3},
			{"x + 1 = 35", "34", 3},
		}},
		{"long", "bucket(16, x)", map[any]string{int32(3): "34", int32(4): "1", nil: "-"}, []query{{"x = 34 OR x IS NULL", "34 null", 3}}},
		// The buckets of the emoji and of the UUID are wrong, as those of some writers are.
		{"string", "bucket(16, x)", map[any]string{int32(9): "iceberg", int32(0): "😀", int32(1): "😀"}, []query{
			{"x = 'iceberg'", "iceberg", 1}, {"x = '😀'", "😀 😀", 3},
		}},
		{"uuid", "bucket(16, x)", map[any]string{int32(2): id}, []query{{"x = '" + id + "'", id, 1}}},
		{"long", "truncate(10, x)", map[any]string{int64(-10): "-1", int64(0): "9", int64(10): "10"}, []query{{"x = 9", "9", 1}, {"x < 0", "-1", 1}}},
		{"long", "truncate(10000, x)", map[any]string{int64(2147477296): "-2147483648"}, []query{{"x < 0", "-2147483648", 1}}},
		{"string", "truncate(2, x)", map[any]string{"aé": "aéz", "b": "b"}, []query{{"x = 'aéz'", "aéz", 1}, {"x >= 'b'", "b", 1}}},
	} {
		f := newTable(t, "partition_by="+tc.transform)
		f.write("x:" + tc.typ)
		for partition, value := range tc.files {
			f.commit(f.file(iceberg.EntryContentData, 0, partition, "x:"+tc.typ+";"+value))
		}
		for _, q := range tc.queries {
			if got, read := f.selectWhere(q.where); got != q.want || read > q.read {
				t.Errorf("%s, %s: got %q after %d rows, want %q after at most %d", tc.transform, q.where, got, read, q.want, q.read)
			}
		}
	}
}

// selectWhere returns the sorted values of x that match a condition, and the number of rows that the source counted.
func (f *fixture) selectWhere(condition string) (values string, read int64) {
	const dsl = `@source(%q, name=t, on_error=fail)

@step("sql", on_error=fail)
When the table is queried
"""
SELECT x FROM t WHERE %s
"""

@sink("file://out.jsonl")
`
	dir := f.TempDir()
	res, err := connectortest.Run(f.T, dir, fmt.Sprintf(dsl, f.sink.URI, condition))
	f.check(err)
	rows := strings.Fields(strings.NewReplacer(`{"x":`, "", `"`, "", "}", "").Replace(string(must(os.ReadFile(dir + "/out.jsonl")))))
	slices.Sort(rows)
	return strings.Join(rows, " "), res.Counts["t"].In
}
