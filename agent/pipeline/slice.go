package pipeline

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/runink/runink/agent/cache"
	"github.com/runink/runink/agent/hardware"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
)

// pipelineSlice implements workload.Workload for one slice of a pipeline.
type pipelineSlice struct {
	workload.Attempt
	runner *Runner
	node   workload.Node
	herd   string
	bundle string // digest
	// planSlice is the slice's name in the plan.
	planSlice string
}

func (pipelineSlice) UpdateAssignment(*apiv1.SliceAssignment)                          {}
func (pipelineSlice) StartUpdates(context.Context, *slicechan.Conn)                    {}
func (pipelineSlice) StopGracefully(context.Context, func(context.Context) error) bool { return false }

// Serve implements workload.Workload. It collects the slice's metrics.
func (t pipelineSlice) Serve(ctx context.Context, pidfd *os.File) (onMessage func(*slicechan.Up), stop func()) {
	var p cache.SlicePlan
	dir, err := t.runner.Cache.BundleDir(t.bundle)
	if err == nil && cache.HasOwnBinary(dir) { // the built-in engine serves no metrics, so its slices skip reading the plan
		p, err = t.runner.Cache.ReadPlan(t.bundle, t.planSlice)
	}
	if err != nil {
		t.Log().Warn("cannot read the plan; the slice's program will not be scraped", "err", err)
	}
	m := t.runner.Metrics.ForSlice(t.Attempt, t.herd, p.Pipeline)
	if p.Metrics != nil && pidfd != nil {
		m.StartScraping(ctx, *p.Metrics, func(ctx context.Context, network, address string) (net.Conn, error) {
			return workload.DialInSlice(ctx, pidfd, network, address)
		})
	}
	return m.HandleMessage, m.End
}

func (t pipelineSlice) Finish(_ context.Context, exit *keeper.Exit) (*slicechan.Fail, error) {
	if r := t.Record(); r.Done != nil || r.Fail != nil {
		return nil, nil
	}
	return t.stepExitFailure(exit), nil
}

func (pipelineSlice) Exit(e *keeper.Exit, r *workload.Record) *apiv1.SliceExit {
	x := workload.ClassifyExit(e, r.Done, r.Fail)
	x.Usage = workload.UsageOf(e.Usage)
	return x
}

// Launch implements workload.Workload. It installs the network policy before the slice starts.
func (t pipelineSlice) Launch(ctx context.Context, assignment *apiv1.SliceAssignment) (*keeper.Handle, error) {
	t.Report("preparing", "fetching the bundle")
	bundle, err := t.runner.Cache.Bundle(ctx, assignment.BundleDigest, t.fetch)
	if err != nil {
		return nil, err
	}
	var planArgs []string
	if migrate.IsPairwise(assignment) && !cache.HasOwnBinary(bundle) {
		file, err := t.runner.Cache.ConvertedPlan(bundle)
		if err != nil {
			return nil, err
		}
		assignment, planArgs = migrate.Links(assignment), []string{"-plan", file}
	}
	var files []*os.File
	defer func() {
		for _, f := range files {
			f.Close()
		}
	}()
	spec := t.spec(assignment)
	for _, in := range assignment.Inputs {
		t.Report("preparing", "fetching input "+in.Block)
		f, size, err := t.openInput(ctx, in)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
		spec.Inputs = append(spec.Inputs, slicechan.File{
			Block: in.Block, FD: slicechan.FirstFD + len(files) - 1, Size: size, Rows: in.Rows, Digest: in.Digest, Listing: in.Listing, URI: in.Uri,
		})
	}
	t.MarkFetched()
	for i, block := range assignment.Outputs {
		var f *os.File
		if f, err = os.OpenFile(workload.StagingPath(t.Dir(), i), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return nil, err
		}
		files = append(files, f)
		spec.Outputs = append(spec.Outputs, slicechan.File{Block: block, FD: slicechan.FirstFD + len(files) - 1})
	}
	if files, err = t.addOptionalFiles(assignment, spec, bundle, files); err != nil {
		return nil, err
	}
	spec.ScratchInStore = spec.Scratch == nil && assignment.ScratchInStore
	if assignment.Egress != nil {
		f, err := t.openEgressSocket(assignment)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
		spec.Egress = slicechan.FirstFD + len(files) - 1
	}
	ls := t.launchSpec(assignment, spec, bundle)
	ls.Args = append(ls.Args, planArgs...)
	if ls.Limits.FileBytes, err = t.fileLimit(assignment.GetLimits().GetDisk()); err != nil {
		return nil, err
	}
	if err = t.assignGPUs(assignment.Gpus, ls); err != nil {
		return nil, err
	}
	if err = t.assignSystem(ctx, assignment.System, ls); err != nil {
		return nil, err
	}
	if ls.Args[0], err = t.binary(assignment, bundle); err != nil {
		return nil, err
	}
	if err = t.configureEdges(assignment, spec, ls, len(files)); err != nil {
		return nil, err
	}
	if err = t.requestGrant(ctx, assignment, spec, ls); err != nil {
		return nil, err
	}
	if ls.Net != nil {
		if err = t.AllowTraffic(assignment, ls.Net); err != nil {
			return nil, fmt.Errorf("network policy for %s: %w", t.ID(), err)
		}
	}
	if ls.Spec, err = json.Marshal(slicechan.Down{Spec: spec}); err != nil {
		return nil, err
	}
	t.Report("preparing", "launching")
	h, err := t.StartSlice(ctx, ls, files)
	if err != nil {
		return nil, err
	}
	t.MarkLaunched()
	t.Log().Info("slice launched", "pid", h.PID, "existing", h.Existing)
	return h, nil
}

// binary returns the path, inside the sandbox, of the binary that runs the slice.
func (t pipelineSlice) binary(assignment *apiv1.SliceAssignment, bundle string) (string, error) {
	if workload.SharesTasks(assignment) {
		return t.runner.Cache.TaskBinary(bundle)
	}
	// @llm is the only built-in step that makes connections, and only the larger engine includes its client.
	return cache.SliceBinary(bundle, workload.HasRemotePeers(assignment, t.node.Name()) || assignment.GetEgress().GetSteps())
}

// assignGPUs gives the slice access to the GPUs with the given numbers.
func (t pipelineSlice) assignGPUs(numbers []int32, ls *keeper.LaunchSpec) (err error) {
	if len(numbers) == 0 {
		return nil
	}
	ls.Kind, ls.GPUs = sandbox.GPUPipeline, &sandbox.GPUs{}
	if ls.GPUs.Devices, err = t.runner.GPUs.Devices(numbers); err != nil {
		return err
	}
	if ls.GPUs.Libraries, err = t.runner.GPUs.Libraries(); err != nil {
		return err
	}
	ls.Env = append(ls.Env, string(hardware.LibraryPath(nil)))
	for name, value := range cores.GPUVariables(cores.UpTo(len(numbers)), hardware.AMDOnly(ls.GPUs.Devices), t.runner.GPUs.UUIDs(numbers)...) {
		ls.Env = append(ls.Env, name+"="+value)
	}
	return nil
}

// fetch downloads a blob that the slice needs, resuming after interruptions.
func (t pipelineSlice) fetch(ctx context.Context, digest string, offset int64, w io.Writer) error {
	onStall := func(err error) { t.Report("preparing", workload.WithHint(err)) } // show why the download is being retried, which may go on indefinitely
	run, _, _ := t.Key()
	return t.runner.Blobs.Fetch(ctx, t.Log(), &apiv1.DownloadBlobRequest{Digest: digest, Offset: offset, Run: run}, w, onStall)
}
