package agent

import (
	"context"
	"io/fs"
	"path/filepath"

	"github.com/runink/runink/agent/hardware"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/keeper"
)

// openGPUs creates the GPU list and its monitor. They use a.jobs, which does not exist yet, only from the first scan
// on.
func (a *Agent) openGPUs(machine fs.FS) {
	a.gpus = &hardware.GPUs{
		Machine: machine, Settings: a.cfg.Settings, TrustSystems: a.cfg.Jobs.Hooks, WithUsage: a.withGPUUsage,
		SystemRoots:    func() []string { return a.jobs.SystemRoots() },
		ExtensionRoots: func() []string { return a.jobs.Mounts().Roots },
	}
	a.gpuMonitor = &hardware.GPUMonitor{
		GPUs: a.gpus, File: filepath.Join(a.cfg.Dir, "gpus.json"), KernelLog: keeper.KernelLog, Holders: a.gpuHolders,
		TimeScale: a.cfg.TimeScale, Log: a.cfg.Log,
		RunTool: func(ctx context.Context, name string, args ...string) ([]byte, error) {
			return a.jobs.RunGPUTool(ctx, name, args...)
		},
		Drain: func(ctx context.Context, reason string) error {
			_, err := apiv1.NewJobServiceClient(a.cfg.API).DrainCaller(ctx, &apiv1.DrainCallerRequest{Reason: reason})
			return err
		},
	}
	a.gpuMonitor.Restore()
}

// withGPUUsage implements hardware.GPUs.WithUsage.
func (a *Agent) withGPUUsage(f func(busy bool)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	busy := false
	for _, t := range a.attempts {
		busy = busy || len(t.gpus) > 0 && !t.finished()
	}
	f(busy)
}

// gpuHolders implements hardware.GPUMonitor.Holders.
func (a *Agent) gpuHolders() map[string][]int32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	holders := map[string][]int32{}
	for id, t := range a.attempts {
		holders[id] = nil
		if !t.finished() {
			holders[id] = t.gpus
		}
	}
	return holders
}
