package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

var (
	gatheringHead = regexp.MustCompile(`(?m)^@(source\(|step\(\s*"(aggregate|sort)")`)
	joinHead      = regexp.MustCompile(`(?m)^@step\("join"`)
)

// inThree gives every source, join, aggregate and sort three slices. Joins get more keys.
func inThree(dsl, ofJoins string) string {
	return joinHead.ReplaceAllString(gatheringHead.ReplaceAllString(dsl, "@parallel(3) $0"), "@parallel(3"+ofJoins+") $0")
}

// parallelSteps measures what it costs to run every source, join, aggregate and sort of a query in three slices.
func parallelSteps(ctx context.Context, b *bench) error {
	scale := pick(b, b.scale, 0.02)
	data, err := b.tpchData(ctx, scale)
	if err != nil {
		return err
	}
	if err := errors.Join(os.Symlink(data, filepath.Join(b.dir, "data")), os.Mkdir(filepath.Join(b.dir, "out"), 0o755)); err != nil {
		return err
	}
	for _, title := range []string{"q03", "q18"} {
		dsl, err := os.ReadFile(filepath.Join(b.root, "tools", "bench", "queries", "tpch", title+".dsl"))
		if err != nil {
			return err
		}
		cpu, err := b.inTurns(ctx, title, string(dsl), inThree(string(dsl), ""), inThree(string(dsl), ", broadcast=true"))
		if err != nil {
			return fmt.Errorf("%s: %w", title, err)
		}
		note := fmt.Sprint("processor time of `runink run --local` at scale ", scale, "; the slices are in one process, so no edge is encrypted")
		for i, joins := range []string{"keys", "broadcast"} {
			b.add(Result{Name: "shuffle/" + title + "/" + joins, Value: cpu[i+1], Unit: "s", Note: note}.against("one slice", cpu[0], lower))
		}
	}
	return nil
}

// inTurns returns the median processor time of some pipelines, which must all write the same file.
func (b *bench) inTurns(ctx context.Context, title string, pipelines ...string) (medians []float64, err error) {
	r, result := &queryRun{b: b}, filepath.Join(b.dir, "out", "last.parquet")
	samples := make([][]float64, len(pipelines))
	var want []byte
	for range b.repeats(7, 1) {
		for i, dsl := range pipelines {
			spent, err := r.runink(ctx, query{title: title, dsl: dsl}, result)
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
				return nil, fmt.Errorf("this pipeline gives other rows than the first:\n%s", dsl)
			}
			samples[i] = append(samples[i], spent.CPU)
		}
	}
	for _, s := range samples {
		medians = append(medians, median(s))
	}
	return medians, nil
}
