package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/controlplane/barn"
)

// selfRepairTime is how long the operator leaves a problem of a running node to the cluster.
const selfRepairTime = 3 * time.Minute

// heal is an operator who knows only what doctor says, and which machines are off. It returns the commands that were
// needed. As soon as doctor is satisfied, the replicas must be equal and a job must start.
func (w *workload) heal() (commands []string) {
	w.t.Helper()
	workers, firstSeen := len(w.workers), map[string]time.Time{}
	w.await("doctor to be satisfied", func(ctx context.Context) (problems error) {
		time.Sleep(2 * time.Second)
		for _, f := range doctor.Cluster(ctx, w.api) {
			if f.Result != doctor.Lacking && f.Subject != "voters" && f.Subject != "lost" {
				continue
			}
			problems = errors.Join(problems, fmt.Errorf("%+v", f))
			if firstSeen[f.Command].IsZero() {
				w.event("doctor reports %+v", f)
				firstSeen[f.Command] = time.Now()
			}
			if f.Command != "" && time.Since(firstSeen[f.Command]) >= w.delayOf(f) {
				commands = append(commands, w.runRepair(f))
				clear(firstSeen)
				break
			}
			if f.Subject == "leader" || f.Subject == "contact" { // The other repairs need one.
				break
			}
		}
		if slices.ContainsFunc(w.workers, func(n *workerNode) bool { return !n.isUp() }) { // Its lease has to end first.
			return errors.Join(problems, errors.New("a worker is off"))
		}
		return problems
	})
	w.checkReplicasAreEqual()
	for len(w.workers) < workers {
		w.addWorker()
	}
	w.checkJobStarts()
	return commands
}

// delayOf returns how long the operator waits before following a finding.
func (w *workload) delayOf(f doctor.Finding) time.Duration {
	switch {
	case strings.Contains(f.Command, "cluster recover"):
		return 20 * time.Second
	case f.Subject == "voters" || strings.HasPrefix(f.Command, "runink cluster "):
		return time.Second
	case slices.ContainsFunc(w.nodes(), func(n *node) bool { return n.name == f.Node && !n.isUp() }):
		return time.Second
	}
	return selfRepairTime
}

func (w *workload) runRepair(f doctor.Finding) (name string) {
	args := strings.Fields(f.Command)[1:]
	w.event("the operator runs %q", args)
	name = strings.Join(args[:2], " ")
	ctx, cancel := context.WithTimeout(w.t.Context(), settleTimeout)
	defer cancel()
	api := v1.NewClusterServiceClient(w.api)
	var err error
	switch name {
	case "node remove":
		w.removeNode(args[2])
	case "node drain":
		_, err = call(ctx, v1.NewNodeServiceClient(w.api).Drain, &v1.DrainNodeRequest{Name: args[2], Down: true, Reason: args[5]})
	case "token create":
		w.addControl()
		time.Sleep(3 * time.Second) // a heartbeat, with the new address
	case "cluster recover":
		w.giveUpAllBut(args[2])
	case "cluster rebuild":
		w.controlNamed(args[2]).damaged.Store(true)
		_, err = call(ctx, api.RebuildMember, &v1.RebuildMemberRequest{Node: args[2]})
	case "cluster retention":
		_, err = call(ctx, api.SetRetention, &v1.SetRetentionRequest{Retention: &v1.Retention{Runs: new(int64(1000))}})
		for _, n := range w.controls {
			n.fillers.Store(0)
		}
	default:
		err = fmt.Errorf("unknown repair: %+v", f)
	}
	w.must(err)
	return name
}

func (c *cluster) controlNamed(name string) *controlNode {
	for _, n := range c.controls {
		if n.name == name {
			return n
		}
	}
	return nil
}

func (c *cluster) removeNode(name string) {
	if n := c.controlNamed(name); n != nil {
		c.removeControl(n)
		return
	}
	_, err := call(c.t.Context(), v1.NewNodeServiceClient(c.api).Remove, &v1.RemoveNodeRequest{Name: name})
	c.must(err)
	c.workers = slices.DeleteFunc(c.workers, func(n *workerNode) bool { return n.name == name })
}

// giveUpAllBut follows the runbook for a lost quorum.
func (c *cluster) giveUpAllBut(name string) {
	survivor := c.controlNamed(name)
	for _, n := range c.controls {
		if n != survivor {
			c.switchOff(n)
		}
	}
	c.oracle.forgetTerms()
	c.recoverFrom(survivor)
	c.addControl()
}

func (c *cluster) checkReplicasAreEqual() {
	c.oracle.expectDifferences(false)
	for _, n := range c.controls {
		if v, err := n.replica.Load().View(c.t.Context(), barn.Stale); err == nil {
			c.oracle.applied(n.name, v)
		}
	}
}

// checkJobStarts leaves the job running for the next fault.
func (w *workload) checkJobStarts() {
	ctx, cancel := context.WithTimeout(w.t.Context(), writeBound)
	defer cancel()
	job, err := w.submitJob(ctx, continuingPartition, 1, 5*time.Second)
	w.must(err)
	w.await("a job to start", func(context.Context) error {
		if w.oracle.attemptsOf(jobName(job)) == 0 {
			return fmt.Errorf("job %d has not", job)
		}
		return nil
	})
}
