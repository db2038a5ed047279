package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
)

// streamFlags are those of `runink run` for a pipeline with followed sources.
type streamFlags struct {
	state                            string
	dropped                          []string
	replace, rollback, accept, drain bool
}

func (f *streamFlags) add(c *cobra.Command) {
	fl := c.Flags()
	fl.StringVar(&f.state, "state", "", "with --local: the folder for checkpoints, from which the next run goes on")
	fl.BoolVar(&f.drain, "drain", false, "with --local: close all open windows at Ctrl-C")
	fl.BoolVar(&f.replace, "replace", false, "stop the pipeline's live run at a checkpoint, and go on from there")
	fl.BoolVar(&f.rollback, "rollback", false, "go on from the last checkpoint of the pipeline's version before")
	fl.StringArrayVar(&f.dropped, "drop-state", nil, "BLOCK, or BLOCK.COLUMN of an aggregate, whose state is given up; may be repeated")
	fl.BoolVar(&f.accept, "accept", false, "go on in spite of a broken quality rule, which then only warns for one period")
}

// check refuses the flags that do not fit a pipeline, or the place where it runs.
func (f *streamFlags) check(c *cobra.Command, p *plan.Plan, here bool) error {
	for _, flag := range []string{"state", "drain", "replace", "rollback", "drop-state", "accept"} {
		switch {
		case !c.Flags().Changed(flag):
		case p.Stream == nil:
			return errs.E(errs.Invalid, "run", "it is for pipelines that never end").WithField("--" + flag).WithHint("leave it out, or add follow=true to a source")
		case !here && (flag == "state" || flag == "drain"):
			return errs.E(errs.Invalid, "run", "it is for runs with --local").WithField("--" + flag).WithHint("leave it out: a cluster keeps checkpoints itself, and `runink stop` takes --drain")
		}
	}
	return nil
}

// change returns what a submission says about the pipeline's last checkpoint. given are the files of --input.
func (f *streamFlags) change(c *cobra.Command, p *plan.Plan, given map[string]string) (*v1.StreamChange, error) {
	if err := f.check(c, p, false); err != nil || p.Stream == nil {
		return nil, err
	}
	change := &v1.StreamChange{Replace: f.replace, Rollback: f.rollback, Accept: f.accept, DropState: f.dropped}
	return change, admission.RefuseFiles(p, slices.Collect(maps.Keys(given)))
}

// compile compiles the pipeline of a local run. Its sources keep the columns that they had at the last checkpoint.
func (f *streamFlags) compile(ctx context.Context, w io.Writer, file string, reread bool) (*compile.Result, error) {
	if f.state != "" {
		found, err := engine.ReadFound(f.state)
		if err != nil {
			return nil, err
		}
		ctx = f.keepColumns(ctx, reread, func(string, string) (map[string]plan.Found, error) { return found, nil })
	}
	return compileFile(ctx, w, file)
}

// keepColumns has the sources that go on from a checkpoint keep their columns.
func (f *streamFlags) keepColumns(ctx context.Context, reread bool, earlier compile.Earlier) context.Context {
	return compile.WithFound(ctx, func(herd, pipeline string) (map[string]plan.Found, error) {
		found, err := earlier(herd, pipeline)
		maps.DeleteFunc(found, func(block string, _ plan.Found) bool { return reread || slices.Contains(f.dropped, block) })
		return found, err
	})
}

// foundInCluster asks for the columns of a pipeline's sources. given is the herd of --herd.
func foundInCluster(ctx context.Context, api *apiclient.Client, given string) compile.Earlier {
	return func(herd, pipeline string) (map[string]plan.Found, error) {
		if herd = cmp.Or(herd, given); herd == "" {
			return nil, nil
		}
		return foundOf(v1.NewStreamServiceClient(api).Compare(ctx, &v1.CompareStreamRequest{Herd: herd, Name: pipeline}))
	}
}

func foundOf(last *v1.CompareStreamResponse, err error) (map[string]plan.Found, error) {
	var found map[string]plan.Found
	if len(last.GetFound()) > 0 {
		err = json.Unmarshal(last.Found, &found)
	} else if errors.Is(err, errs.Unimplemented) { // The submission says that the cluster is too old.
		err = nil
	}
	return found, err
}

// local returns the options of a local run. The first Ctrl-C then has it take a checkpoint, and only the second one ends
// the command's context.
func (f *streamFlags) local(c *cobra.Command, p *plan.Plan, reread bool) (o engine.StreamOptions, release func(), err error) {
	if err := f.check(c, p, true); err != nil || p.Stream == nil {
		return o, func() {}, err
	}
	first := c.Context()
	o = engine.StreamOptions{Dropped: f.dropped, Reread: reread, Accept: f.accept, Drain: f.drain, Stop: first.Done()}
	if f.state != "" {
		if o.State, err = filepath.Abs(f.state); err != nil {
			return o, nil, errs.E(errs.Invalid, "run", "%w", err).WithField("--state")
		}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(first))
	c.SetContext(ctx)
	unhook := context.AfterFunc(first, func() {
		second, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		fmt.Fprintln(c.ErrOrStderr(), "taking a checkpoint; another Ctrl-C ends the run without it")
		<-second.Done()
		cancel()
	})
	return o, func() {
		unhook()
		cancel()
		c.SetContext(first)
	}, nil
}

// streamArgs returns the flags by which a pipeline's own program gets those options.
func streamArgs(o engine.StreamOptions) (args []string) {
	if o.Stop == nil {
		return nil
	}
	for _, block := range o.Dropped {
		args = append(args, "-drop-state="+block)
	}
	return append(args, "-state="+o.State, fmt.Sprint("-reread=", o.Reread), fmt.Sprint("-accept=", o.Accept), fmt.Sprint("-drain=", o.Drain))
}

// forwardStop interrupts a program when stop is closed, until the function that it returns is called.
func forwardStop(stop <-chan struct{}, program *os.Process) (end func()) {
	done := make(chan struct{})
	go func() {
		select {
		case <-stop:
			_ = program.Signal(os.Interrupt) // It may have ended by itself.
		case <-done:
		}
	}()
	return func() { close(done) }
}
