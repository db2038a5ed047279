package job

import (
	"os"
	"sync"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/cores"
)

// claims tracks which CPUs and open ports each job holds. The leader does not track these resources.
type claims struct {
	mu    sync.Mutex
	cpus  []cores.CPU
	byJob map[*Job]*workload.JobRecord
}

func (c *claims) init() error {
	allowed, err := cores.Allowed()
	c.cpus, c.byJob = cores.Read(os.DirFS("/"), allowed), map[*Job]*workload.JobRecord{}
	return err
}

// claimResources chooses a job's CPUs. If the node advertises more CPUs than it has, the job shares all of the node's CPUs
// with other jobs.
func (t *Job) claimResources(l *apiv1.JobLaunch, r *workload.JobRecord) error {
	c := &t.runner.claims
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byJob, t)
	if l.OwnCpus {
		var taken, busy []int32
		for other, otherJob := range c.byJob {
			taken = append(taken, otherJob.CPUs...)
			if !other.suspended.Load() {
				busy = append(busy, otherJob.CPUs...)
			}
		}
		gpuNUMANodes := t.runner.deps.GPUs.NUMANodes(l.Gpus)
		r.CPUs = cores.Choose(c.cpus, taken, int(l.Job.Shares[l.Share].Cpus), gpuNUMANodes)
		if r.CPUs == nil { // Use the CPUs of suspended jobs last, because those jobs may be resumed.
			r.CPUs = cores.Choose(c.cpus, busy, int(l.Job.Shares[l.Share].Cpus), gpuNUMANodes)
		}
	}
	c.byJob[t] = r
	if r.Network == job.NodeNetwork {
		return t.runner.cfg.OpenPorts(true)
	}
	return nil
}

// restoreClaim restores the claim of a job that a previous agent launched.
func (t *Job) restoreClaim() {
	r := t.launchRecord()
	t.runner.claims.mu.Lock()
	defer t.runner.claims.mu.Unlock()
	if r != nil && t.runner.claims.byJob != nil {
		t.runner.claims.byJob[t] = r
	}
}

func (t *Job) releaseClaim() {
	c := &t.runner.claims
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.byJob[t]
	delete(c.byJob, t)
	if r != nil && r.Network == job.NodeNetwork { // Close the ports. Such a job had the node to itself, so no other job needs them.
		if err := t.runner.cfg.OpenPorts(false); err != nil {
			t.Log().Error("failed to close the node's user ports", "err", err)
		}
	}
}
