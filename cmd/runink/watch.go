package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/retry"
)

func newWatchCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "watch RUN",
		Short: "Watch a run until it finishes",
		Long: `Show a live view of a run's slices, with their placement and progress, and of its stages. The exit code is 1
if the run does not succeed. If the output is not a terminal, each change is printed as a line; with -o json,
as one JSON object per line.`,
		Example: "  runink watch 1hkz3v0c8q2m4x7a",
		Args:    exactArgs(1, "one RUN"),
		RunE: withAPI(func(c *clusterCmd) error {
			return watchRun(c, c.Client, c.args[0], false)
		}),
	}
	addClientFlags(c)
	return withOutputFlag(c)
}

// watchRun displays a run until it finishes. If isBrief is set, a run that succeeds leaves only a few lines.
func watchRun(c command, api *apiclient.Client, id string, isBrief bool) error {
	form := outputForm(c)
	show := (&runChangePrinter{w: c.OutOrStdout(), isBrief: isBrief}).show
	switch {
	case form != "table":
		show = func(r *v1.Run) error { return emit(c, r, nil) }
	case clibase.IsTerminal(c.OutOrStdout()):
		show = (&runScreen{w: c.OutOrStdout(), isBrief: isBrief}).show
	}
	last, err := followRun(c.Context(), api, id, show)
	if err != nil {
		return err
	}
	return runError(last)
}

// runError returns an error unless the run has succeeded.
func runError(last *v1.Run) error {
	if id := last.Id; last.State != "succeeded" {
		e := errs.E(errs.Internal, "run "+id, "%s: %s", last.State, last.Reason)
		if last.Hint != "" {
			return e.WithHint("%s", last.Hint)
		}
		return e.WithHint("runink logs %s", id)
	}
	return nil
}

// followRun passes each update of a run to show and returns the final state. It reconnects after a leader change.
func followRun(ctx context.Context, api *apiclient.Client, id string, show func(*v1.Run) error) (*v1.Run, error) {
	failures := 0
	for {
		s, err := v1.NewRunServiceClient(api).Watch(ctx, &v1.WatchRunRequest{Id: id})
		for err == nil {
			var r *v1.Run
			if r, err = s.Recv(); err != nil {
				break
			}
			failures = 0
			if err := show(r); err != nil {
				return nil, err
			}
			if finalState(r.State) {
				return r, nil
			}
		}
		if ctx.Err() != nil {
			return nil, errs.E(errs.Timeout, "watch run "+id, "interrupted; the run continues").WithHint("runink watch %s", id)
		}
		if failures++; failures > 20 || !errs.IsAny(err, errs.Unavailable, io.EOF, errs.Timeout) {
			return nil, err
		}
		if err := retry.Sleep(ctx, 200*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// runScreen redraws a run in place on a terminal.
type runScreen struct {
	w       io.Writer
	isBrief bool
	lines   int
}

func (s *runScreen) show(r *v1.Run) error {
	var b bytes.Buffer
	t := newTableWriter(&b)
	printRunOrSummary(t, abridge(r), s.isBrief)
	if err := t.Flush(); err != nil {
		return err
	}
	if s.lines > 0 {
		clibase.WriteControl(s.w, "\x1b[%dA\x1b[J", s.lines)
	}
	s.lines = bytes.Count(b.Bytes(), []byte("\n"))
	_, err := b.WriteTo(s.w)
	return err
}

// abridge limits the workers and stages of an unfinished run, because runScreen can redraw only what fits the screen.
func abridge(r *v1.Run) *v1.Run {
	const maxRows = 8
	if r.Scaling == nil || finalState(r.State) {
		return r
	}
	r = proto.CloneOf(r)
	workers := 0
	r.Regions = slices.DeleteFunc(r.Regions, func(reg *v1.RunRegion) bool {
		if len(reg.Slices) == 0 || reg.Slices[0].Role != "worker" {
			return false
		}
		workers++
		return workers > maxRows
	})
	r.Scaling.Stages, r.Scaling.Slices = r.Scaling.Stages[max(0, len(r.Scaling.Stages)-maxRows):], nil
	return r
}

// stageLine describes a stage's progress in steps of a tenth, so that the line rarely changes.
func stageLine(s *v1.Stage) string {
	line := fmt.Sprintf("  stage %d (%s): ", s.Number, sanitize(s.Name))
	if tasks := plural(int(s.Tasks), "task"); s.EndMillis > 0 {
		line += tasks + " done, " + overview.StageTime(s)
	} else {
		line += fmt.Sprintf("%d%% of %s", 10*int64(s.Done)/int64(max(s.Tasks, 1))*10, tasks)
	}
	if s.Adopted > 0 {
		line += fmt.Sprintf(", %d adopted", s.Adopted)
	}
	if s.Retries > 0 {
		line += fmt.Sprintf(", %d repeated", s.Retries)
	}
	return line
}

// runChangePrinter prints one line per change, and the full table when the run finishes.
type runChangePrinter struct {
	w         io.Writer
	isBrief   bool // only the run's own state is followed
	lastLines map[string]string
}

func (s *runChangePrinter) show(r *v1.Run) error {
	lines := map[string]string{"": fmt.Sprintf("run %s: %s", r.Id, r.State)}
	if r.Reason != "" {
		lines[""] += ": " + r.Reason
	}
	order := []string{""}
	if r.Scaling.GetMemory() > 0 { // Keys that contain a slash are not the name of a slice.
		size := &v1.RunScaling{InputBytes: r.Scaling.InputBytes, Memory: r.Scaling.Memory, SingleReason: r.Scaling.SingleReason, CostlyStep: r.Scaling.CostlyStep}
		lines["/size"], order = "  "+sanitize(overview.Scaling(size)), append(order, "/size")
	}
	for _, reg := range r.Regions {
		for _, sl := range reg.Slices {
			rows, rejected := sliceRows(sl.Status.GetCounts())
			line := fmt.Sprintf("  %s: %s", sl.Name, sliceState(reg, sl))
			if sl.Node != "" {
				line += " on " + sl.Node
			}
			if attempt := overview.Attempt(reg); attempt > 1 {
				line += fmt.Sprintf(", attempt %d", attempt)
			}
			if rows > 0 {
				line += ", " + plural(int(rows), "row")
			}
			if rejected > 0 {
				line += fmt.Sprintf(", %d rejected", rejected)
			}
			lines[sl.Name] = line
			order = append(order, sl.Name)
		}
	}
	for _, stage := range r.Scaling.GetStages() {
		key := fmt.Sprint("/stage/", stage.Number)
		lines[key], order = stageLine(stage), append(order, key)
	}
	if s.isBrief {
		order = order[:1]
	}
	var b strings.Builder
	for _, k := range order {
		if s.lastLines[k] != lines[k] {
			b.WriteString(lines[k] + "\n")
		}
	}
	s.lastLines = lines
	if _, err := io.WriteString(s.w, b.String()); err != nil || !finalState(r.State) {
		return err
	}
	fmt.Fprintln(s.w)
	t := newTableWriter(s.w)
	printRunOrSummary(t, r, s.isBrief)
	return t.Flush()
}
