package engine

import (
	"context"
	"fmt"
	"math"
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
	means := [2]float64{1, 1}
	for _, file := range chosen[s] {
		q, err := readQuery(s, w, file)
		if err != nil {
			return err
		}
		cpu, err := measureOnBoth(ctx, b, q.sql, tables)
		if err != nil {
			return fmt.Errorf("%s: %w", q.title, err)
		}
		b.Logf("   %s: %.3f s from Iceberg, %.3f s from Parquet", q.title, cpu[0], cpu[1])
		for i := range means {
			means[i] *= math.Pow(cpu[i], 1/float64(len(chosen[s])))
		}
	}
	result := measure.Result{Name: "iceberg/tpch/cpu", Value: means[0], Unit: "s", Note: w.size + "; geometric mean, including the connector"}
	b.Add(result.WithPeer("plain Parquet", means[1], measure.LowerIsBetter))
	return nil
}

// measureOnBoth returns the median CPU time of a query on two sets of tables, and checks that the results are equal.
func measureOnBoth(ctx context.Context, b *measure.Bench, sql string, tables [2][]string) (cpu [2]float64, err error) {
	var times [2][]float64
	var results [2]string
	for range b.NumRounds(3, 1) {
		for i := range tables {
			s, err := runSQL(ctx, b, append(tables[i], "--format", "csv", "--", sql)...)
			if err != nil {
				return cpu, err
			}
			times[i], results[i] = append(times[i], s.CPU.Seconds()), s.Stdout
		}
		if results[0] != results[1] {
			return cpu, fmt.Errorf("the results differ:\n%.500s\n%.500s", results[0], results[1])
		}
	}
	return [2]float64{measure.Median(times[0]), measure.Median(times[1])}, nil
}

func runSQL(ctx context.Context, b *measure.Bench, args ...string) (measure.RunStats, error) {
	env := []string{"GOMAXPROCS=" + strconv.Itoa(queryThreads), "TMPDIR=" + b.Dir}
	return measure.RunCommand(ctx, b.Dir, env, append([]string{filepath.Join(b.Root, "bin", "runink"), "sql"}, args...)...)
}
