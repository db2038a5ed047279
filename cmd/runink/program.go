package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/runtime"
)

// programFiles are how a pipeline's program answers. Its standard output is not: packages of its
// steps may print before main begins.
type programFiles struct {
	results *os.File // JSON, empty if the program ended too early
	running *os.File // package running
}

// newProgramFiles makes them in a folder that the caller removes.
func newProgramFiles(dir string) (*programFiles, error) {
	results, err := os.Create(filepath.Join(dir, "results"))
	if err != nil {
		return nil, err
	}
	notes, err := os.Create(filepath.Join(dir, "running"))
	if err != nil {
		return nil, errors.Join(err, results.Close())
	}
	return &programFiles{results, notes}, nil
}

func (f *programFiles) close() error { return errors.Join(f.results.Close(), f.running.Close()) }

// exited is the error of a program that ended without results; err is how, nil for status 0.
func (f *programFiles) exited(op string, p *plan.Plan, err error) error {
	how := "exit status 0"
	if err != nil {
		how = err.Error()
	}
	steps, ferr := running.Steps(io.NewSectionReader(f.running, 0, math.MaxInt64))
	if ferr != nil {
		return errs.E(errs.Internal, op, "the pipeline's program ended with %s: %w", how, ferr)
	}
	if e, ok := errors.AsType[*exec.ExitError](err); ok && !e.Exited() {
		return errs.E(errs.Internal, op, "the pipeline's program ended with %s before it was done", how).
			WithHint("the machine may have run out of memory: see dmesg")
	}
	if len(steps) == 0 {
		return errs.E(errs.Internal, op, "the pipeline's program ended with %s before it was done", how).WithHint(running.Hint)
	}
	out := &errs.Error{
		Kind: errs.Internal, Op: op, Hint: running.Hint,
		Err: fmt.Errorf("%s ended the program with %s before it was done", running.Names(steps), how),
	}
	if b := p.Find(steps[0]); b != nil && len(steps) == 1 {
		out.Place = lang.Place(b.Pos)
	}
	return out
}

// clearLocal removes what a program of a local run leaves that ended too early to do so: secrets
// and half-written outputs.
func clearLocal(p *plan.Plan, pid int, files map[string]string) error {
	err := runtime.ClearSecrets(pid)
	for _, b := range p.Blocks {
		if !b.Kind.Output() {
			continue
		}
		s := &engine.FileSink{Path: files[b.Name]}
		if s.Path == engine.StdoutPath {
			s.Out = os.Stdout
		}
		err = errors.Join(err, s.Clear(pid))
	}
	return err
}
