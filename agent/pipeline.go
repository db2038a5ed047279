package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job/cores"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
)

// pipelineSlice is the workload of one slice of a pipeline.
type pipelineSlice struct{ *attempt }

func (pipelineSlice) change(*apiv1.SliceAssignment)                          {}
func (pipelineSlice) instruct(context.Context, *slicechan.Conn)              {}
func (pipelineSlice) warn(context.Context, func(context.Context) error) bool { return false }
func (pipelineSlice) release()                                               {}

func (t pipelineSlice) attend(ctx context.Context, pidfd *os.File) (hear func(*slicechan.Up), stop func()) {
	metrics := t.collectMetrics(ctx, pidfd)
	return metrics.hear, metrics.end
}

func (t pipelineSlice) finish(_ context.Context, exit *keeper.Exit) (*slicechan.Fail, error) {
	t.mu.Lock()
	reported := t.rec.Done != nil || t.rec.Fail != nil
	t.mu.Unlock()
	if reported {
		return nil, nil
	}
	return t.leftEarly(exit), nil
}

func (pipelineSlice) exit(e *keeper.Exit, r *record) *apiv1.SliceExit {
	x := exitOf(e, r.Done, r.Fail)
	x.Usage = usageOf(e.Usage)
	return x
}

// launch puts the network's policy in place before the slice starts.
func (t pipelineSlice) launch(ctx context.Context, as *apiv1.SliceAssignment) (*keeper.Handle, error) {
	t.report("preparing", "fetching the bundle")
	bundle, err := t.a.cache.bundle(ctx, as.BundleDigest, t.fetch)
	if err != nil {
		return nil, err
	}
	var files []*os.File
	defer func() {
		for _, f := range files {
			f.Close()
		}
	}()
	spec := t.spec(as)
	for _, in := range as.Inputs {
		t.report("preparing", "fetching input "+in.Block)
		if err = t.roomFor(in.Block, in.Size); err != nil {
			return nil, err
		}
		var f *os.File
		if f, err = t.a.cache.open(ctx, in.Digest, t.fetch); err != nil {
			return nil, err
		}
		files = append(files, f)
		spec.Inputs = append(spec.Inputs, slicechan.File{
			Block: in.Block, FD: slicechan.FirstFD + len(files) - 1, Size: in.Size, Rows: in.Rows, Digest: in.Digest, Listing: in.Listing, URI: in.Uri,
		})
	}
	t.times.fetched.mark()
	for i, block := range as.Outputs {
		var f *os.File
		if f, err = os.OpenFile(t.staging(i), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return nil, err
		}
		files = append(files, f)
		spec.Outputs = append(spec.Outputs, slicechan.File{Block: block, FD: slicechan.FirstFD + len(files) - 1})
	}
	if files, err = t.addOwnFiles(as, spec, bundle, files); err != nil {
		return nil, err
	}
	if as.Egress != nil {
		f, err := t.egress(as)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
		spec.Egress = slicechan.FirstFD + len(files) - 1
	}
	ls := t.launchSpec(as, bundle)
	if ls.Limits.FileBytes, err = t.fileLimit(as.GetLimits().GetDisk()); err != nil {
		return nil, err
	}
	if err = t.giveGPUs(as.Gpus, ls); err != nil {
		return nil, err
	}
	// Of the built-in steps only @llm connects, and only the larger engine has its client.
	if ls.Args[0], err = program(bundle, leavesNode(as, t.a.cfg.Node) || as.GetEgress().GetSteps()); err != nil {
		return nil, err
	}
	if err = t.edges(as, spec, ls, len(files)); err != nil {
		return nil, err
	}
	if err = t.grant(ctx, as, spec, ls); err != nil {
		return nil, err
	}
	if ls.Net != nil {
		if err = t.a.cfg.Network.AddSlice(t.policy(as, ls.Net)); err != nil {
			return nil, fmt.Errorf("network policy of %s: %w", t.id, err)
		}
	}
	if ls.Spec, err = json.Marshal(slicechan.Down{Spec: spec}); err != nil {
		return nil, err
	}
	t.report("preparing", "launching")
	h, err := t.startSlice(ctx, ls, files)
	if err != nil {
		return nil, err
	}
	t.times.launched.mark()
	t.log.Info("slice launched", "pid", h.PID, "existing", h.Existing)
	return h, nil
}

// giveGPUs lets the slice use some of the node's GPUs, by their numbers.
func (t pipelineSlice) giveGPUs(numbers []int32, ls *keeper.LaunchSpec) (err error) {
	if len(numbers) == 0 {
		return nil
	}
	ls.Kind, ls.GPUs = sandbox.GPUPipeline, &sandbox.GPUs{}
	if ls.GPUs.Devices, err = gpuDevices(t.a.gpus(), numbers); err != nil {
		return err
	}
	if ls.GPUs.Libraries, err = gpuLibraries(t.a.cfg.Settings, t.a.extensionRoots()); err != nil {
		return err
	}
	ls.Env = append(ls.Env, string(libraryPath(nil)))
	for name, value := range cores.GPUVariables(cores.UpTo(len(numbers)), ofAMD(ls.GPUs.Devices)) {
		ls.Env = append(ls.Env, name+"="+value)
	}
	return nil
}
