package measure

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// Bench holds the settings and results that all groups share.
type Bench struct {
	Root      string  // repository root
	Dir       string  // the current group's temporary directory, removed at the end
	Out       string  // directory for results and plots, build/bench by default
	Data      string  // directory for the tpch and dbbench tables, which are kept between runs
	Scale     float64 // value of -scale
	TimeScale uint    // value of -timescale
	Queries   string  // value of -queries
	Workload  string  // value of -workload
	Trace     string  // value of -trace
	Quick     bool
	Rounds    int   // value of -rounds; 0 means that each group uses its default
	Queued    []int // numbers of queued runs for the system group, in ascending order
	Log       io.Writer
	Group     string // name of the group that is running
	Isolation string // default for the results of that group
	Results   []Result
}

// Add records a result.
func (b *Bench) Add(r Result) {
	if r.Isolation == "" {
		r.Isolation = b.Isolation
	}
	b.Results = append(b.Results, r)
}

// Logf prints a progress line.
func (b *Bench) Logf(format string, args ...any) { fmt.Fprintf(b.Log, format+"\n", args...) }

// Pick returns full, or small if -quick is set.
func Pick[T any](b *Bench, full, small T) T {
	if b.Quick {
		return small
	}
	return full
}

// NumRounds returns the value of -rounds if it is set, and otherwise picks between full and small.
func (b *Bench) NumRounds(full, small int) int {
	if b.Rounds > 0 {
		return b.Rounds
	}
	return Pick(b, full, small)
}

// Selected reports whether name matches the -queries flag.
func (b *Bench) Selected(name string) bool {
	return slices.ContainsFunc(strings.Split(b.Queries, ","), func(part string) bool { return strings.Contains(name, part) })
}

// Herd is the herd that benchmark runs are submitted to.
const Herd = "bench"
