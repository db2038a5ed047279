package engine

import (
	"context"
	"os"
	"path/filepath"
	"strconv"

	"github.com/runink/runink/tools/bench/measure"
)

// Iceberg measures the TPC-H queries on Iceberg tables, and on the same data files as plain Parquet.
func Iceberg(ctx context.Context, b *measure.Bench) error {
	s := suite{name: "iceberg", files: "queries/tpch/*.sql"}
	chosen, err := selectQueries(b, []suite{s})
	if err != nil {
		return err
	}
	w, err := tpchWorkload(ctx, b)
	if err != nil {
		return err
	}
	var tables [2][]string // the arguments that define the tables in Iceberg, and in Parquet
	for name := range tpchTables {
		if _, err := runSQL(ctx, b, "--dir", w.data, "--out", "iceberg://lake/"+name, "--out-key", "compact=false", "SELECT * FROM "+name); err != nil {
			return err
		}
		if err := os.CopyFS(filepath.Join(b.Dir, "plain", name), os.DirFS(filepath.Join(b.Dir, "lake", name, "data"))); err != nil {
			return err
		}
		tables[0] = append(tables[0], "--table", name+"=iceberg://lake/"+name)
		tables[1] = append(tables[1], "--table", name+"=plain/"+name+"/*.parquet")
	}
	locally := localQuery(ctx, b)
	return compareSources(b, s, chosen[s], w, "including the connector", [2]querySource{{"Iceberg", locally, tables[0]}, {"plain Parquet", locally, tables[1]}})
}

func runSQL(ctx context.Context, b *measure.Bench, args ...string) (measure.RunStats, error) {
	env := []string{"GOMAXPROCS=" + strconv.Itoa(queryThreads), "TMPDIR=" + b.Dir}
	return measure.RunCommand(ctx, b.Dir, env, append([]string{filepath.Join(b.Root, "bin", "runink"), "sql"}, args...)...)
}
