// Package scripttest tests pipelines by text scripts. A script is one file with a pipeline, its inputs, and the
// rows, dead letters or error that it must give. docs/develop/testing.md describes the form.
//
// It promises: a script passes only if it gives the same in every mode, so results cannot depend on the number of
// workers, on memory, or on how the pipeline is cut into slices.
package scripttest

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
)

// Mode is a way to run a pipeline that must not change its result.
type Mode struct {
	Name    string
	Workers int
	Memory  int64  // 0 is the default
	Split   bool   // each source and each step is a slice
	TempDir string // "" is the default
}

// spilling has so little memory that some thousand rows go to disk.
var spilling = Mode{Name: "spills", Workers: 4, Memory: 64 << 10}

// Modes are all ways to run a pipeline. The first one is the plainest.
var Modes = []Mode{
	{Name: "one worker", Workers: 1},
	{Name: "four workers", Workers: 4},
	spilling,
	{Name: "slices", Workers: 2, Split: true},
}

var head = regexp.MustCompile(`(?m)^[ \t]*@(source|step)\(`)

// Run compiles a pipeline and runs it in this process, on the files in dir.
func Run(ctx context.Context, dir, dsl string, m Mode) (*plan.Plan, error) {
	if m.Split {
		memory := 64 // blocks with different demands are not fused
		dsl = head.ReplaceAllStringFunc(dsl, func(s string) string {
			memory++
			return fmt.Sprintf("@requires(memory=%dMi) %s", memory, s)
		})
	}
	r, err := compile.Source(ctx, dir, pipelineFile, []byte(dsl))
	if err != nil {
		return nil, err
	}
	if r.Diags.HasErrors() {
		return nil, errors.New(r.Diags.Render())
	}
	p := r.Plans[0]
	if blocks := len(head.FindAllString(dsl, -1)); m.Split && len(p.Slices) < blocks {
		return nil, fmt.Errorf("%d sources and steps make only %d slices", blocks, len(p.Slices))
	}
	return p, execute(ctx, p, dir, engine.LocalOptions{Workers: m.Workers, Memory: m.Memory, TempDir: m.TempDir})
}

// execute is the only call of the engine.
func execute(ctx context.Context, p *plan.Plan, dir string, opt engine.LocalOptions) error {
	_, err := engine.RunLocal(ctx, p, dir, nil, stock.Program(), opt)
	return err
}
