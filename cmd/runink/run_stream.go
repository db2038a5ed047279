package main

import (
	"cmp"
	"context"
	"encoding/json"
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
	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/local"
)

// streamFlags holds the `runink run` flags for streaming pipelines.
type streamFlags struct {
	state, adoptPlan                 string
	dropState                        []string
	replace, rollback, accept, drain bool
}

func (f *streamFlags) add(c *cobra.Command) {
	fl := c.Flags()
	fl.StringVar(&f.state, "state", "", "checkpoint directory, from which the next run resumes (with --local)")
	fl.BoolVar(&f.drain, "drain", false, "close all open windows on Ctrl-C (with --local)")
	fl.BoolVar(&f.replace, "replace", false, "stop the pipeline's active run at a checkpoint and resume from it")
	fl.BoolVar(&f.rollback, "rollback", false, "resume from the last checkpoint of the pipeline's previous version")
	fl.StringArrayVar(&f.dropState, "drop-state", nil, "state to discard: BLOCK, or BLOCK.COLUMN for an aggregate (repeatable)")
	fl.BoolVar(&f.accept, "accept", false, "resume despite a failed quality rule, which then only warns for one period")
	fl.StringVar(&f.adoptPlan, migrate.AdoptFlag, "", "`FILE` with the plan of a checkpoint that an earlier release stored without one")
}

// check rejects streaming flags for a batch pipeline, and local-only flags for a cluster run.
func (f *streamFlags) check(c *cobra.Command, p *plan.Plan, local bool) error {
	for _, flag := range []string{"state", "drain", "replace", "rollback", "drop-state", "accept"} {
		switch {
		case !c.Flags().Changed(flag):
		case p.Stream == nil:
			return errs.E(errs.Invalid, "run", "this flag applies only to streaming pipelines").WithField("--" + flag).WithHint("omit the flag, or add follow=true to a source")
		case !local && (flag == "state" || flag == "drain"):
			return errs.E(errs.Invalid, "run", "this flag requires --local").WithField("--" + flag).WithHint("omit the flag: a cluster stores checkpoints itself, and you can drain with `runink stop --drain`")
		}
	}
	return nil
}

// checkpointOptions tells the cluster what to do with the pipeline's last checkpoint. It returns that part of the submit
// request, or nil for a batch pipeline. inputFiles holds the files from --input.
func (f *streamFlags) checkpointOptions(c *cobra.Command, p *plan.Plan, inputFiles map[string]string) (*v1.StreamChange, error) {
	if err := f.check(c, p, false); err != nil || p.Stream == nil {
		return nil, err
	}
	change := &v1.StreamChange{Replace: f.replace, Rollback: f.rollback, Accept: f.accept, DropState: f.dropState}
	return change, admission.RejectLocalFiles(p, slices.Collect(maps.Keys(inputFiles)))
}

// localCheckpoints returns nil without --state.
func (f *streamFlags) localCheckpoints() checkpointStore {
	if f.state == "" {
		return nil
	}
	return localCheckpoints(f.state)
}

// compile compiles a pipeline for a local run. Its sources keep the columns that they had at the last checkpoint.
func (f *streamFlags) compile(ctx context.Context, w io.Writer, file string, reread bool) (*compile.Result, error) {
	var found map[string]plan.InferredSource
	if f.state != "" {
		var err error
		if found, err = local.ReadInferredSources(f.state); err != nil {
			return nil, err
		}
	}
	ctx = f.keepColumns(ctx, reread, func(string, string) (map[string]plan.InferredSource, error) { return found, nil })
	return compileFile(ctx, w, file)
}

// keepColumns returns a context that makes the compiler reuse each source's columns from the last checkpoint instead
// of inferring them again. This does not apply with --reread, or to a source named in --drop-state.
func (f *streamFlags) keepColumns(ctx context.Context, reread bool, lookupColumns compile.InferredSourcesLookup) context.Context {
	return compile.WithInferredSources(ctx, func(herd, pipeline string) (map[string]plan.InferredSource, error) {
		found, err := lookupColumns(herd, pipeline)
		maps.DeleteFunc(found, func(block string, _ plan.InferredSource) bool { return reread || slices.Contains(f.dropState, block) })
		return found, err
	})
}

// earlierColumnsInCluster returns a function that looks up the sources' columns in a pipeline's last checkpoint in
// the cluster. herdFlag is the value of --herd.
func earlierColumnsInCluster(ctx context.Context, api *apiclient.Client, herdFlag string) compile.InferredSourcesLookup {
	return func(herd, pipeline string) (map[string]plan.InferredSource, error) {
		if herd = cmp.Or(herd, herdFlag); herd == "" {
			return nil, nil
		}
		return earlierColumnsOf(v1.NewStreamServiceClient(api).Compare(ctx, &v1.CompareStreamRequest{Herd: herd, Name: pipeline}))
	}
}

func earlierColumnsOf(last *v1.CompareStreamResponse, err error) (map[string]plan.InferredSource, error) {
	var found map[string]plan.InferredSource
	if len(last.GetFound()) > 0 {
		err = json.Unmarshal(last.Found, &found)
	}
	return found, err
}

// localOptions returns the stream options for a local run. After this call, the first Ctrl-C triggers a checkpoint, and
// only the second cancels the command's context.
func (f *streamFlags) localOptions(c *cobra.Command, p *plan.Plan, reread bool) (o local.StreamOptions, release func(), err error) {
	if err := f.check(c, p, true); err != nil || p.Stream == nil {
		return o, func() {}, err
	}
	firstInterrupt := c.Context()
	o = local.StreamOptions{Compiled: p, Dropped: f.dropState, Reread: reread, Accept: f.accept, Drain: f.drain, Stop: firstInterrupt.Done()}
	if f.state != "" {
		if o.State, err = filepath.Abs(f.state); err != nil {
			return o, nil, errs.E(errs.Invalid, "run", "%w", err).WithField("--state")
		}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(firstInterrupt))
	c.SetContext(ctx)
	unhook := context.AfterFunc(firstInterrupt, func() {
		secondInterrupt, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		eprintf(c, "taking a checkpoint; press Ctrl-C again to stop without one\n")
		<-secondInterrupt.Done()
		cancel()
	})
	return o, func() {
		unhook()
		cancel()
		c.SetContext(firstInterrupt)
	}, nil
}

// streamArgs returns the flags that pass the stream options to a pipeline's own binary.
func streamArgs(o local.StreamOptions) (args []string) {
	if o.Stop == nil {
		return nil
	}
	for _, block := range o.Dropped {
		args = append(args, "-drop-state="+block)
	}
	return append(args, "-state="+o.State, fmt.Sprint("-reread=", o.Reread), fmt.Sprint("-accept=", o.Accept), fmt.Sprint("-drain=", o.Drain))
}

// forwardStop sends an interrupt to program when stop is closed. Calling the returned function cancels the
// forwarding.
func forwardStop(stop <-chan struct{}, program *os.Process) (cancel func()) {
	done := make(chan struct{})
	go func() {
		select {
		case <-stop:
			_ = program.Signal(os.Interrupt) // The process may have exited already.
		case <-done:
		}
	}()
	return func() { close(done) }
}
