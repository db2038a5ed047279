// Package gobench runs a Go benchmark as a group of `make bench`. Groups without a peer are written this way.
package gobench

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"github.com/runink/runink/tools/bench/measure"
)

// dirEnv passes the group's temporary directory to Setup.
const dirEnv = "RUNINK_BENCH_DIR"

// Group returns a group that runs a benchmark of a package for a default number of rounds. -quick becomes -short.
// Each sub-benchmark gives one result, which is its first metric.
func Group(pkg, benchmark string, rounds int) func(context.Context, *measure.Bench) error {
	return func(ctx context.Context, b *measure.Bench) error {
		command := fmt.Sprintf("go test ./%s -run=^$ -bench=^%s$ -benchtime=%dx -short=%t -timeout=0", pkg, benchmark, b.NumRounds(rounds, 1), b.Quick)
		p := measure.NewProcess(ctx, b.Root, []string{dirEnv + "=" + b.Dir}, strings.Fields(command)...)
		p.Cmd.Stdout = io.MultiWriter(p.Cmd.Stdout, b.Log)
		// The go command forwards no signals, and the benchmark must stop its servers.
		p.Cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		p.Cmd.Cancel = func() error { return syscall.Kill(-p.Cmd.Process.Pid, syscall.SIGINT) }
		stats, err := p.Stats(0, p.Cmd.Run())
		if err != nil {
			return err
		}
		return addResults(b, stats.Stdout, command)
	}
}

// resultLine matches a name with an optional number of CPUs, the iterations, and a value with its unit.
var resultLine = regexp.MustCompile(`(?m)^Benchmark\w+(/\S+?)(?:-\d+)?[ \t]+\d+[ \t]+(\S+) (\S+)`)

func addResults(b *measure.Bench, output, command string) error {
	lines := resultLine.FindAllStringSubmatch(output, -1)
	if len(lines) == 0 {
		return fmt.Errorf("%s printed no results", command)
	}
	for _, line := range lines {
		value, err := strconv.ParseFloat(line[2], 64)
		if err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
		b.Add(measure.Result{Name: b.Group + line[1], Value: value, Unit: line[3], Note: command})
	}
	return nil
}
