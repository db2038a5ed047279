// Package usagehistory records the resource usage of jobs over time, from the reports of their nodes.
//
// It keeps everything in memory, with a fixed limit for each job and node. It is not the accounting, which stores
// only totals.
package usagehistory

import (
	"math"
	"slices"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
)

const (
	maxPoints = 64     // for each series
	maxEnded  = 10_000 // series of attempts that have ended
)

// Store holds one series for each attempt and node. The zero value is empty. It is safe for concurrent use.
type Store struct {
	mu      sync.Mutex
	series  map[key]*series
	running map[string][]key // by node
	ended   []key            // oldest first
}

type key struct {
	node, run string
	attempt   uint64
}

// point holds cumulative values, so that dropping a point lowers the resolution but loses no usage.
type point struct {
	time                         float64 // in Unix seconds
	cpuSeconds, peakMemory, gpus float32
}

type series struct {
	points  []point
	spacing float64 // the minimum number of seconds between points, except before the last point
	ended   bool
}

func (s *series) add(p point) {
	n := len(s.points)
	switch {
	case n > 0 && p.time <= s.points[n-1].time:
		return
	case n > 1 && s.points[n-1].time-s.points[n-2].time < s.spacing:
		s.points = s.points[:n-1]
	case n == maxPoints:
		for i := range n / 2 {
			s.points[i] = s.points[2*i]
		}
		s.points, s.spacing = s.points[:n/2], (p.time-s.points[0].time)/(maxPoints/2)
	}
	s.points = append(s.points, p)
}

// at returns the values at a time within the series. Nodes report at different times, so CPU time is interpolated.
func (s *series) at(t float64) point {
	i := slices.IndexFunc(s.points, func(p point) bool { return p.time >= t })
	p := s.points[i]
	if p.time > t {
		before := s.points[i-1]
		p.cpuSeconds -= (p.cpuSeconds - before.cpuSeconds) * float32(p.time-t) / float32(p.time-before.time)
	}
	return p
}

// Record adds a node's report. Attempts that the report no longer lists have ended on that node.
func (s *Store) Record(node string, now time.Time, jobs []*v1.AttemptUsage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.series == nil {
		s.series, s.running = map[key]*series{}, map[string][]key{}
	}
	previous := s.running[node]
	delete(s.running, node)
	for _, k := range previous {
		s.series[k].ended = true
	}
	for _, j := range jobs {
		k, u := key{node, j.GetKey().GetRun(), model.AttemptOf(j.GetKey().GetEpoch())}, j.GetUsage()
		if s.series[k] == nil {
			s.series[k] = &series{}
		}
		s.series[k].ended = false
		s.series[k].add(point{float64(now.UnixMilli()) / 1000, float32(u.GetUserMicros()+u.GetSystemMicros()) / 1e6, float32(u.GetPeakMemory()), float32(u.GetGpus().GetUtilization()) / 100})
		s.running[node] = append(s.running[node], k)
	}
	s.ended = append(s.ended, slices.DeleteFunc(previous, func(k key) bool { return !s.series[k].ended })...)
	for ; len(s.ended) > maxEnded; s.ended = s.ended[1:] {
		if oldest := s.series[s.ended[0]]; oldest != nil && oldest.ended {
			delete(s.series, s.ended[0])
		}
	}
}

// Samples returns an attempt's total usage on the given nodes. It covers only the period for which all of them have
// reported, because a partial sum would look like an idle job.
func (s *Store) Samples(run string, attempt uint64, nodes []string) (out []*v1.JobUsageSample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []*series
	from, to := 0.0, math.Inf(1)
	for _, node := range nodes {
		x := s.series[key{node, run, attempt}]
		if x == nil {
			return nil
		}
		all, from, to = append(all, x), max(from, x.points[0].time), min(to, x.points[len(x.points)-1].time)
	}
	if len(all) == 0 {
		return nil
	}
	for _, p := range all[0].points {
		end := min(p.time, to)
		if end <= from {
			continue
		}
		sample := &v1.JobUsageSample{Time: int64(end)}
		for _, x := range all {
			last := x.at(end)
			sample.Cpus += max(0, float64(last.cpuSeconds-x.at(from).cpuSeconds)) / (end - from)
			sample.Gpus += float64(last.gpus)
			sample.PeakMemory = max(sample.PeakMemory, int64(last.peakMemory))
		}
		out, from = append(out, sample), end
	}
	return out
}
