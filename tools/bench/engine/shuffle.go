package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/runink/runink/tools/bench/measure"
)

var (
	sourceAggregateOrSort = regexp.MustCompile(`(?m)^@(source\(|step\(\s*"(aggregate|sort)")`)
	joinStep              = regexp.MustCompile(`(?m)^@step\("join"`)
)

// parallelize adds @parallel(3) to every source, join, aggregate and sort in a pipeline. joinOptions is appended to
// the annotation's arguments for joins. An unconnected part keeps tasks from dividing the pipeline, so that it gets copies.
func parallelize(dsl, joinOptions string) string {
	const unconnected = "\n" + `@source("file://data/region.parquet", name=idle, on_error=fail)` + "\n\n" + `@discard("unconnected", from=idle)` + "\n"
	return joinStep.ReplaceAllString(sourceAggregateOrSort.ReplaceAllString(dsl, "@parallel(3) $0"), "@parallel(3"+joinOptions+") $0") + unconnected
}

// Shuffle measures the overhead of running every source, join, aggregate and sort of a query in three slices.
func Shuffle(ctx context.Context, b *measure.Bench) error {
	scale := measure.Pick(b, b.Scale, 0.02)
	data, err := TPCHData(ctx, b, scale)
	if err != nil {
		return err
	}
	if err := errors.Join(os.Symlink(data, filepath.Join(b.Dir, "data")), os.Mkdir(filepath.Join(b.Dir, "out"), 0o755)); err != nil {
		return err
	}
	for _, title := range []string{"q03", "q18"} {
		dsl, err := os.ReadFile(filepath.Join(b.Root, "tools", "bench", "queries", "tpch", title+".dsl"))
		if err != nil {
			return err
		}
		cpu, err := comparePipelines(ctx, b, title, string(dsl), parallelize(string(dsl), ""), parallelize(string(dsl), ", broadcast=true"))
		if err != nil {
			return fmt.Errorf("%s: %w", title, err)
		}
		note := fmt.Sprint("CPU time of `runink run --local` at scale ", scale, "; the slices share one process, so edges are not encrypted")
		for i, joins := range []string{"keys", "broadcast"} {
			b.Add(measure.Result{Name: "shuffle/" + title + "/" + joins, Value: cpu[i+1], Unit: "s", Note: note}.WithPeer("one slice", cpu[0], measure.LowerIsBetter))
		}
	}
	return nil
}

// comparePipelines runs the pipelines alternately and returns the median CPU time of each. All of them must produce
// identical output.
func comparePipelines(ctx context.Context, b *measure.Bench, title string, pipelines ...string) (medians []float64, err error) {
	r, result := &queryRun{b: b}, filepath.Join(b.Dir, "out", "last.parquet")
	samples := make([][]float64, len(pipelines))
	var want []byte
	for range b.NumRounds(7, 1) {
		for i, dsl := range pipelines {
			usage, err := r.runink(ctx, query{title: title, dsl: dsl}, result)
			if err != nil {
				return nil, err
			}
			got, err := os.ReadFile(result)
			if err != nil {
				return nil, err
			}
			if want == nil {
				want = got
			}
			if !bytes.Equal(got, want) {
				return nil, fmt.Errorf("output of this pipeline differs from that of the first one:\n%s", dsl)
			}
			samples[i] = append(samples[i], usage.CPU)
		}
	}
	for _, s := range samples {
		medians = append(medians, measure.Median(s))
	}
	return medians, nil
}
