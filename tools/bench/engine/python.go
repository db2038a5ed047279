package engine

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/runink/runink/tools/bench/measure"
)

const pythonPipeline = `@source("file://%s", on_error=fail)

@step("score.py:%s", input=[l_partkey, l_comment], output="score.odcs.yaml", on_error=fail)

@sink("file://step.parquet", on_error=fail)
`

// Python measures a Python step between two Parquet files, and a pyarrow script with the same function.
func Python(ctx context.Context, b *measure.Bench) error {
	python := filepath.Join(b.Root, "build", "python", "bin", "python3")
	if _, err := os.Stat(python); err != nil {
		return fmt.Errorf("%w; `make bench-setup` installs it with micromamba", err)
	}
	w, err := tpchWorkload(ctx, b)
	if err == nil {
		err = os.CopyFS(b.Dir, os.DirFS(filepath.Join(b.Root, "tools", "bench", "workloads", "python")))
	}
	for _, function := range []string{"vectorized", "loop"} {
		if err == nil {
			err = measurePython(ctx, b, w, python, function)
		}
	}
	return err
}

func measurePython(ctx context.Context, b *measure.Bench, w workload, python, function string) error {
	input := filepath.Join(w.data, "lineitem.parquet")
	if err := os.WriteFile(filepath.Join(b.Dir, "score.dsl"), fmt.Appendf(nil, pythonPipeline, input, function), 0o644); err != nil {
		return err
	}
	env := []string{"GOMAXPROCS=" + strconv.Itoa(queryThreads), "TMPDIR=" + b.Dir, "RUNINK_PYTHON=" + python}
	commands := [2][]string{{filepath.Join(b.Root, "bin", "runink"), "run", "--local", "score.dsl"}, {python, "score.py", function, input, "script.parquet"}}
	var cpu, wall [2][]float64
	for range b.NumRounds(3, 1) {
		for i, command := range commands {
			s, err := measure.RunCommand(ctx, b.Dir, env, command...)
			if err != nil {
				return err
			}
			cpu[i], wall[i] = append(cpu[i], s.CPU.Seconds()), append(wall[i], s.Wall.Seconds())
		}
	}
	const checksum = "SELECT count(*), sum(floor(score * l_linenumber)::BIGINT), sum(l_extendedprice) FROM t"
	output := func(name string) querySource {
		return querySource{name, localQuery(ctx, b), []string{"--table", "t=" + name + ".parquet"}}
	}
	if _, err := measureOnBoth(b, checksum, [2]querySource{output("step"), output("script")}); err != nil {
		return err
	}
	add := func(clock string, times [2][]float64) {
		result := measure.Result{Name: "python/" + function + "/" + clock, Value: measure.Median(times[0]), Unit: "s", Note: "lineitem at " + w.size + "; including the Python processes"}
		b.Add(result.WithPeer("pyarrow", measure.Median(times[1]), measure.LowerIsBetter))
	}
	add("cpu", cpu)
	add("wall", wall)
	return nil
}
