package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/simulate"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/tools/bench/measure"
)

// speedup is the number of seconds of a trace that pass in one second of its replay.
const speedup = 300

// Replay runs a trace through Slurm with scaled time, and then through `runink simulate`. The simulation gets the
// submission and run times that Slurm recorded, so that the overhead of real processes is the same for both.
func Replay(ctx context.Context, b *measure.Bench) error {
	trace, source, err := chooseTrace(b)
	if err != nil {
		return err
	}
	scaleTime(trace, int64(measure.Pick(b, speedup, 30*speedup)))
	b.Logf("   %d jobs arrive within %s", len(trace.Jobs), time.Duration(trace.Jobs[len(trace.Jobs)-1].Submit)*time.Second)
	starts, err := replayOnSlurm(ctx, b.Dir, trace)
	if err != nil {
		return err
	}
	theirs, file := simulate.Measure("Slurm", trace.Jobs, trace.CPUs, starts), filepath.Join(b.Dir, "replay.swf")
	b.Logf("   %+v", theirs)
	if err := os.WriteFile(file, trace.Text(), 0o644); err != nil {
		return err
	}
	o, err := measure.RunCommand(ctx, b.Dir, nil, filepath.Join(b.Root, "bin", "runink"), "simulate", file, "--fair-share", "0", "-o", "json")
	if err != nil {
		return err
	}
	var results []simulate.Result
	err = json.Unmarshal([]byte(o.Stdout), &results)
	at := slices.IndexFunc(results, func(r simulate.Result) bool { return r.Scheduler == "Runink" })
	if err != nil || at < 0 {
		return errors.Join(err, fmt.Errorf("runink simulate printed %.200q", o.Stdout))
	}
	ours, note := results[at], fmt.Sprintf("%d jobs of %s on %d CPUs, in scaled time", len(trace.Jobs), source, trace.CPUs)
	add := func(name, unit string, ours, theirs float64, better measure.Direction) {
		b.Add(measure.Result{Name: "replay/" + name, Value: ours, Unit: unit, Note: note}.WithPeer("slurm", theirs, better))
	}
	add("utilization", "%", 100*ours.Utilization, 100*theirs.Utilization, measure.HigherIsBetter)
	add("wait/mean", "s", ours.MeanWait, theirs.MeanWait, measure.LowerIsBetter)
	add("wait/p95", "s", float64(ours.P95Wait), float64(theirs.P95Wait), measure.LowerIsBetter)
	add("wait/longest", "s", float64(ours.MaxWait), float64(theirs.MaxWait), measure.LowerIsBetter)
	add("slowdown", "times", ours.Slowdown, theirs.Slowdown, measure.LowerIsBetter)
	return nil
}

func chooseTrace(b *measure.Bench) (t *simulate.Trace, source string, err error) {
	if b.Trace == "" {
		return lublinTrace(measure.Pick(b, 400, 40), measure.Pick(b, 0.9, 10)), "the model of Lublin and Feitelson", nil
	}
	f, err := os.Open(b.Trace)
	if err != nil {
		return nil, "", err
	}
	defer f.Close()
	if t, err = simulate.Read(b.Trace, f); err == nil && slices.ContainsFunc(t.Jobs, func(j simulate.Job) bool { return j.CPUs > t.CPUs }) {
		err = fmt.Errorf("%s: the header's MaxProcs is missing or smaller than a job", b.Trace)
	}
	return t, filepath.Base(b.Trace), err
}

// scaleTime divides all times by factor. It rounds the time limits up to minutes, because Slurm has no finer limits.
func scaleTime(t *simulate.Trace, factor int64) {
	const overhead = 5 // seconds that starting and ending a job may take
	first := t.Jobs[0].Submit
	for i := range t.Jobs {
		j := &t.Jobs[i]
		j.Submit, j.Runtime, j.Limit = (j.Submit-first)/factor, max(1, j.Runtime/factor), ((j.Limit/factor+overhead)/60+1)*60
	}
}

// replayOnSlurm runs the jobs, and returns their start times. It replaces their submission and run times with those
// that Slurm recorded.
func replayOnSlurm(ctx context.Context, dir string, t *simulate.Trace) (starts []int64, err error) {
	// Slurm's timers are as short as it allows, because they are not scaled.
	s, err := startSlurm(ctx, dir, int(t.CPUs), "MinJobAge=31536000", "MessageTimeout=60",
		"SchedulerParameters=bf_interval=1,bf_resolution=1,sched_interval=1,batch_sched_delay=0,sched_min_interval=0")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.stopWithJobs(ctx)) }()
	begin := time.Now()
	for _, j := range t.Jobs {
		if err := retry.Sleep(ctx, time.Duration(j.Submit)*time.Second-time.Since(begin)); err != nil {
			return nil, err
		}
		if _, err := s.run(ctx, "sbatch", "-o", "/dev/null", fmt.Sprint("-n", j.CPUs), fmt.Sprint("-t", j.Limit/60), "--wrap", fmt.Sprint("exec sleep ", j.Runtime)); err != nil {
			return nil, err
		}
	}
	_, out, err := s.shell(ctx, 0, dir)(`while [ -n "$(squeue -h -o %i)" ]; do sleep 2; done; SLURM_TIME_FORMAT=%s squeue -h -t CD -S i -o '%V %S %e'`)
	lines := strings.Split(out, "\n")
	if err != nil || len(lines) != len(t.Jobs) {
		return nil, errors.Join(err, fmt.Errorf("%d of %d jobs completed on Slurm", len(lines), len(t.Jobs)))
	}
	for i, line := range lines {
		var start, end int64
		j := &t.Jobs[i]
		if _, err := fmt.Sscan(line, &j.Submit, &start, &end); err != nil {
			return nil, fmt.Errorf("squeue printed %q: %w", line, err)
		}
		j.Runtime, j.Limit, starts = max(1, end-start), max(j.Limit, end-start), append(starts, start)
	}
	return starts, nil
}
