package agent

import (
	"os"
	"sync"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/cores"
)

// unconfined is what a node says that cannot keep jobs on their cores.
const unconfined = "cores of jobs: the keeper's cgroup has no controller cpuset, so a job starts on its own cores and can leave them"

// claims are what jobs hold of the node beyond what the leader counts: single processors, and open ports.
type claims struct {
	mu   sync.Mutex
	cpus []cores.CPU
	of   map[*batchJob]*jobRecord
}

func (c *claims) init() error {
	allowed, err := cores.Allowed()
	c.cpus, c.of = cores.Read(os.DirFS("/"), allowed), map[*batchJob]*jobRecord{}
	return err
}

// claim chooses the processors of a job. The job shares all of them if its node offers more than it has.
func (t *batchJob) claim(l *apiv1.JobLaunch, r *jobRecord) error {
	c := &t.a.claims
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.of, t); l.OwnCpus {
		var taken, near []int32
		for _, other := range c.of {
			taken = append(taken, other.CPUs...)
		}
		gpus := t.a.gpus()
		for _, n := range l.Gpus {
			if int(n) < len(gpus) {
				near = append(near, gpus[n].node)
			}
		}
		r.CPUs = cores.Choose(c.cpus, taken, int(l.Job.Shares[l.Share].Cpus), near)
	}
	if c.of[t] = r; r.Network == job.NodeNetwork {
		return t.a.cfg.OpenPorts(true)
	}
	return nil
}

// reclaim notes what a job of an earlier agent holds.
func (t *batchJob) reclaim() {
	t.a.claims.mu.Lock()
	defer t.a.claims.mu.Unlock()
	if t.rec.Job != nil && t.a.claims.of != nil {
		t.a.claims.of[t] = t.rec.Job
	}
}

func (t *batchJob) unclaim() {
	c := &t.a.claims
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.of[t]
	if delete(c.of, t); r != nil && r.Network == job.NodeNetwork { // It had the whole node.
		if err := t.a.cfg.OpenPorts(false); err != nil {
			t.log.Error("the node's ports stay open", "err", err)
		}
	}
}
