package multinode

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// numberedJob writes an output that needs no shuffle.
var numberedJob = etlJob{name: "numbered", steps: etlJobs[0].steps, sink: `@sink("s3://bench/DIRECTORY/part-{#}.parquet"`, query: etlJobs[0].query}

// The counters of a process. Those of written bytes include the children that it has reaped.
var (
	receivedBytes = regexp.MustCompile(`(?m)^\s*eth0:\s*(\d+)`)
	writtenBytes  = regexp.MustCompile(`(?m)^write_bytes: (\d+)`)
)

func readCounter(pid int, file string, pattern *regexp.Regexp) (float64, error) {
	text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), file))
	if err != nil {
		return 0, err
	}
	m := pattern.FindSubmatch(text)
	if m == nil {
		return 0, fmt.Errorf("%s of process %d does not match %s", file, pid, pattern)
	}
	return strconv.ParseFloat(string(m[1]), 64)
}

// traffic returns the bytes that the control node has received, and that the slices of each node have written to disk.
func (e *etlBench) traffic() (received float64, written []float64, _ error) {
	received, err := readCounter(e.c.Nodes[0].PID(namespaces.Server), "net/dev", receivedBytes)
	for _, n := range e.c.Nodes[1:] {
		own, ownErr := readCounter(n.PID(namespaces.Keeper), "io", writtenBytes)
		agents, agentsErr := readCounter(n.PID(namespaces.Agent), "io", writtenBytes)
		written, err = append(written, own+agents), errors.Join(err, ownErr, agentsErr)
	}
	return received, written, err
}

func sizeOfTree(dir string) (bytes float64, _ error) {
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			bytes += float64(info.Size())
		}
		return err
	})
	return bytes, err
}

// measureOutputPath measures how much of a staged output reaches the control node and the disks.
func (e *etlBench) measureOutputPath(ctx context.Context) error {
	dir, bundle, err := e.buildJob(ctx, numberedJob, 3)
	if err != nil {
		return err
	}
	if _, err := e.runBundle(ctx, bundle, nil); err != nil { // This uploads the bundle, and the nodes fetch it.
		return err
	}
	receivedBefore, writtenBefore, err := e.traffic()
	if err != nil {
		return err
	}
	if _, err := e.runBundle(ctx, bundle, nil); err != nil {
		return err
	}
	received, written, trafficErr := e.traffic()
	output, sizeErr := sizeOfTree(e.store.File("s3://bench/" + dir))
	if err := errors.Join(trafficErr, sizeErr, e.checkOutput(numberedJob, dir)); err != nil {
		return err
	}
	for i := range written {
		written[i] -= writtenBefore[i]
	}
	note := fmt.Sprintf("during a run that writes %.0f MB of numbered files from three nodes", output/1e6)
	return e.report(
		measure.Result{Name: "etl/control-node", Value: 100 * (received - receivedBefore) / output, Unit: "%", Note: "all bytes that the control node receives, as a share of the output, " + note},
		measure.Result{Name: "etl/output-over-disk", Value: output / max(slices.Max(written), 1), Unit: "x", Note: "the output over the most bytes that a node writes to its disk, " + note},
	)
}

// measureSuccession kills the coordinator of the sort after at least two stages, and counts the finished stages that run again.
func (e *etlBench) measureSuccession(ctx context.Context) error {
	job := etlJobs[1]
	dir, bundle, err := e.buildJob(ctx, job, 3)
	if err != nil {
		return err
	}
	var finished int
	r, err := e.runBundle(ctx, bundle, func(id string) (err error) {
		finished, err = e.killCoordinator(ctx, id)
		return err
	})
	if err == nil {
		err = e.checkOutput(job, dir)
	}
	if err != nil {
		return err
	}
	repeated := slices.DeleteFunc(r.GetScaling().GetStages()[:finished], func(s *v1.Stage) bool { return s.Adopted == s.Tasks })
	note := fmt.Sprintf("of the %d stages of a sort that had finished when its coordinator was killed", finished)
	return e.report(measure.Result{Name: "etl/repeated-stages", Value: float64(len(repeated)), Unit: "stages", Note: note})
}

// killCoordinator waits until a run has begun to save its work, and is halfway through a stage after its second. It returns the
// number of finished stages.
func (e *etlBench) killCoordinator(ctx context.Context, id string) (finished int, _ error) {
	var run *v1.Run
	err := wait.Until(ctx, "the third stage", func() (err error) {
		if run, err = e.getRun(ctx, id); err != nil || run.Ended != nil {
			return err
		}
		stages := run.GetScaling().GetStages()
		if finished = len(stages) - 1; finished < 2 || 2*stages[finished].Done < stages[finished].Tasks {
			return errors.New("the run is in an earlier stage")
		}
		if stages[0].Saved == 0 {
			return errors.New("the run is too young to save its work")
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	for _, slice := range run.Regions[0].Slices {
		if i := slices.IndexFunc(e.c.Nodes, func(n *namespaces.Node) bool { return n.Name == slice.Node }); i >= 0 && slice.Role == "coordinator" && run.Ended == nil {
			_, err := e.c.Nodes[i].KillSlice(slice.Name)
			return finished, err
		}
	}
	return 0, nil // The run was too short.
}
