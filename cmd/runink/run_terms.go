package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// termsFlags say how a pipeline or a program waits in the queue.
type termsFlags struct {
	qos   string
	nice  int32
	limit time.Duration
	after string // as sbatch --dependency
}

// termsFlagNames are the flags of termsFlags.
const termsFlagNames = "qos nice time dependency"

// add leaves --time to the command, because `runink run` has it among the flags of programs.
func (f *termsFlags) add(c *cobra.Command) {
	fl := c.Flags()
	fl.StringVar(&f.qos, "qos", "", "QOS of the herd to run under (default for a pipeline: none)")
	fl.Int32Var(&f.nice, "nice", 0, "number to subtract from the priority")
}

// terms returns nil if no flag asks for anything.
func (f *termsFlags) terms(c *cobra.Command) (*v1.RunTerms, error) {
	switch {
	case f.nice < 0 || f.limit < 0:
		return nil, badUsage(c, "--nice and --time must not be negative; a --qos raises the priority")
	case *f == termsFlags{}:
		return nil, nil
	}
	t := &v1.RunTerms{Qos: f.qos, Nice: f.nice, TimeLimitSeconds: int64((f.limit + time.Second - 1) / time.Second), AnyDependency: strings.Contains(f.after, "?")}
	all, err := cmdline.ParseDependencies(f.after)
	if err == nil && strings.Contains(strings.ToLower(f.after), "singleton") {
		err = errors.New("singleton is only for sbatch")
	}
	if err != nil {
		return nil, badUsage(c, "--dependency: %v", err)
	}
	for _, d := range all {
		t.Dependencies = append(t.Dependencies, &v1.JobDependency{Kind: d.Kind, Job: d.Job, Index: d.Index, Run: d.Run})
	}
	return t, nil
}

// termsText writes terms for people; "" if there are none.
func termsText(t *v1.RunTerms) string {
	var parts []string
	if t.GetQos() != "" {
		parts = append(parts, "QOS "+t.Qos)
	}
	if t.GetNice() != 0 {
		parts = append(parts, fmt.Sprint("nice ", t.Nice))
	}
	if t.GetTimeLimitSeconds() != 0 {
		parts = append(parts, fmt.Sprint("time limit ", time.Duration(t.TimeLimitSeconds)*time.Second))
	}
	return strings.Join(parts, ", ")
}
