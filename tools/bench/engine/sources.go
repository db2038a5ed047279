package engine

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/runink/runink/tools/bench/measure"
)

// queryRunner calls `runink sql`.
type queryRunner func(args ...string) (queryResult, error)

type queryResult struct {
	rows string
	cpu  float64 // seconds
}

func localQuery(ctx context.Context, b *measure.Bench) queryRunner {
	return func(args ...string) (queryResult, error) {
		stats, err := runSQL(ctx, b, args...)
		return queryResult{stats.Stdout, stats.CPU.Seconds()}, err
	}
}

// querySource is one form of a workload's tables.
type querySource struct {
	name string
	run  queryRunner
	args []string // define the tables
}

// compareSources reports the CPU time of queries on the first source, with the second as its peer.
func compareSources(b *measure.Bench, s suite, files []string, w workload, note string, sources [2]querySource) error {
	means := [2]float64{1, 1}
	for _, file := range files {
		q, err := readQuery(s, w, file)
		if err != nil {
			return err
		}
		cpu, err := measureOnBoth(b, q.sql, sources)
		if err != nil {
			return fmt.Errorf("%s: %w", q.title, err)
		}
		b.Logf("   %s: %.3f s from %s, %.3f s from %s", q.title, cpu[0], sources[0].name, cpu[1], sources[1].name)
		for i := range means {
			means[i] *= math.Pow(cpu[i], 1/float64(len(files)))
		}
	}
	result := measure.Result{Name: s.name + "/tpch/cpu", Value: means[0], Unit: "s", Note: w.size + "; geometric mean, " + note}
	b.Add(result.WithPeer(sources[1].name, means[1], measure.LowerIsBetter))
	return nil
}

// measureOnBoth returns the median CPU time of a query on two sources, and checks that the results are equal.
func measureOnBoth(b *measure.Bench, sql string, sources [2]querySource) (cpu [2]float64, err error) {
	var times [2][]float64
	var rows [2]string
	for range b.NumRounds(3, 1) {
		for i, source := range sources {
			result, err := source.run(slices.Concat(source.args, []string{"--format", "csv", "--", sql})...)
			if err != nil {
				return cpu, err
			}
			times[i], rows[i] = append(times[i], result.cpu), result.rows
		}
		if rows[0] != rows[1] {
			return cpu, fmt.Errorf("the results differ:\n%.500s\n%.500s", rows[0], rows[1])
		}
	}
	return [2]float64{measure.Median(times[0]), measure.Median(times[1])}, nil
}
