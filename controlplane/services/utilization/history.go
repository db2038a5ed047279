package utilization

import (
	"context"
	"strconv"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/internal/retry"
)

const (
	cmdSample = "utilization.sample"

	sampleSeconds = 300
	ringSize      = 30 * 24 * 3600 / sampleSeconds
	maxSteps      = 168 // in a response, not counting a partial first step

	// samples is a ring, in which a sample replaces the one from 30 days earlier. Expiry by age would let a leader
	// with a wrong clock delete the whole history.
	samples barn.Table[*v1.Utilization] = "/utilization/"
)

func slotOf(unixTime int64) string { return strconv.FormatInt(unixTime/sampleSeconds%ringSize, 10) }

func putSample(tx *barn.Tx, _ barn.Meta, u *v1.Utilization) (any, error) {
	return nil, samples.Put(tx, slotOf(u.Time), u)
}

// Lead implements service.Leader. It takes a sample at the start of each five-minute period.
func (s *server) Lead(ctx context.Context) error {
	const interval = sampleSeconds * time.Second
	// A new leader waits until its nodes have reconnected.
	if err := retry.Sleep(ctx, time.Minute); err != nil {
		return err
	}
	for {
		next := time.Now().Truncate(interval).Add(interval)
		if err := retry.Sleep(ctx, time.Until(next)); err != nil {
			return err
		}
		if err := s.sample(ctx, next); err != nil {
			return err
		}
	}
}

func (s *server) sample(ctx context.Context, at time.Time) error {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	nodes, err := s.nodes(v)
	if err != nil {
		return err
	}
	pending, running, err := jobs.Count(v)
	if err != nil {
		return err
	}
	u := total(nodes)
	u.Time, u.PendingJobs, u.RunningJobs = at.Unix(), float64(pending), float64(running)
	return s.h.ProposeAs(ctx, service.ClusterPrincipal, cmdSample, u, "", nil)
}

func values(u *v1.Utilization) []*float64 {
	return []*float64{
		&u.Nodes, &u.ReadyNodes, &u.Cpus, &u.AllocatedCpus, &u.Memory, &u.AllocatedMemory, &u.Gpus, &u.AllocatedGpus, &u.PendingJobs, &u.RunningJobs,
		&u.UnavailableCpus, &u.UnavailableMemory, &u.UnavailableGpus,
	}
}

// history returns the mean of the samples in each step, and the length of a step in seconds.
func history(r barn.Reader, now time.Time, hours int64) (out []*v1.Utilization, step int64, _ error) {
	count := hours * 3600 / sampleSeconds
	step = (count + maxSteps - 1) / maxSteps * sampleSeconds
	inStep := 0.0
	for i := range count {
		at := (now.Unix()/sampleSeconds - count + 1 + i) * sampleSeconds
		u, _, err := samples.Get(r, slotOf(at))
		if err != nil {
			return nil, 0, err
		}
		if u.GetTime() != at { // the cluster had no leader at that time
			continue
		}
		if start := at - at%step; len(out) == 0 || out[len(out)-1].Time != start {
			out, inStep = append(out, &v1.Utilization{Time: start}), 0
		}
		inStep++
		means := values(out[len(out)-1])
		for j, value := range values(u) {
			*means[j] += (*value - *means[j]) / inStep
		}
	}
	return out, step, nil
}
