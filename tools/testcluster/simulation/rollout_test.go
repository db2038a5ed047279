package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/cmd/runink/admin/upgrade"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/rollout"
	"github.com/runink/runink/internal/trust/uki"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// Jobs, runs and a stream keep going through a rollout. The seed chooses the image, the limits and the faults.
func TestRollouts(t *testing.T) {
	forSeeds(t, 2, func(c *cluster) {
		c.start(3, 4)
		w := c.newWorkload()
		w.submitStream()
		w.repeat(40*time.Second, w.submitRandomJob)
		w.repeat(time.Minute, w.submitRandomRun)
		time.Sleep(20 * time.Second)
		c.rollOutImage([]string{failingImage, goodImage, sickImage}[c.seed%3])
		w.stop()
		w.checkStream()
		w.checkRuns()
		w.checkJobs()
	})
}

func TestLastNodeOfARolloutBecomesUnhealthy(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(1, 1)
		defer c.oracle.disrupt()()
		s := c.newRolloutSite()
		c.must(s.upgrade(s.buildImage(sickImage, barn.StateVersion), sickImage, true))
		s.checkStopped(s.awaitState(rollout.Done), nil)
	})
}

// A reboot waits for a job, leaves an operator's drain in place, and also reaches the only control node.
func TestReboot(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(1, 2)
		w, drained := c.newWorkload(), c.workers[0]
		job, err := w.submitJob(c.t.Context(), continuingPartition, 2, 2*time.Minute)
		c.must(err)
		time.Sleep(5 * time.Second)
		_, err = call(c.t.Context(), v1.NewNodeServiceClient(c.api).Drain, &v1.DrainNodeRequest{Name: drained.name, Reason: "new disk"})
		c.must(err)
		c.rebootNodes(c.controls[0].name, drained.name, c.workers[1].name)
		w.checkJobs()
		c.checkRanOnce(jobName(job))
		if n := c.newRolloutSite().node(drained.name); !n.Cordoned || n.DrainReason != "new disk" {
			c.violation("the operator's drain is gone: %v", n)
		}
	})
}

// A node that returns gets the image before the job that waits for it.
func TestRolloutPrecedesWaitingJob(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(1, 1)
		w, s := c.newWorkload(), c.newRolloutSite()
		defer c.oracle.disrupt()()
		revive := c.switchOff(c.workers[0])
		time.Sleep(time.Minute)
		job, err := w.submitJob(c.t.Context(), continuingPartition, 1, time.Hour)
		c.must(err)
		c.must(s.upgrade(s.buildImage("good-1", barn.StateVersion), "good-1", true))
		s.awaitState(rollout.Waiting)
		revive.run()
		s.awaitState(rollout.Done)
		s.await("the job to start", func() bool { return c.oracle.attemptsOf(jobName(job)) == 1 })
	})
}

// A job without a time limit holds a reboot up. A short job starts beside it, and doctor reports the wait.
func TestStuckRollout(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		ctx := c.t.Context()
		c.start(1, 1)
		w, s, name := c.newWorkload(), c.newRolloutSite(), c.workers[0].name
		_, err := w.submitJob(ctx, continuingPartition, 1, 2*time.Hour)
		c.must(err)
		time.Sleep(5 * time.Second)
		_, err = s.rollouts.Start(ctx, &v1.StartRolloutRequest{Nodes: []string{name}, Limits: s.pace.Limits(1)})
		c.must(err)
		time.Sleep(5 * time.Second)
		for starts, limit := range []int64{120, 60} {
			job, err := v1.NewJobServiceClient(c.login).Submit(ctx, &v1.SubmitJobRequest{
				CallerUid: userID,
				Spec:      &v1.JobSpec{Name: "short", Partition: continuingPartition, Nodes: 1, Tasks: 1, TimeLimitSeconds: limit, WorkDir: "/home/ada", Output: "/dev/null"},
				Script:    &v1.JobScript{Text: []byte("#!/bin/sh\n"), Args: [][]byte{[]byte("1s")}},
			})
			c.must(err)
			time.Sleep(10 * time.Second)
			if got := c.oracle.attemptsOf(jobName(job.Id)); got != starts {
				c.violation("a job with a limit of %d s has started %d times on a draining node", limit, got)
			}
		}
		time.Sleep(time.Hour)
		s.awaitRepair(name, "runink rollout cancel --nodes "+name+" 1")
	})
}

// A job keeps both workers busy. Whatever the operator does, exactly the running rollouts hold nodes.
func TestRolloutCommands(t *testing.T) {
	forSeeds(t, 1, func(c *cluster) {
		ctx := c.t.Context()
		c.start(1, 2)
		w, s := c.newWorkload(), c.newRolloutSite()
		defer c.oracle.disrupt()()
		_, err := w.submitJob(ctx, continuingPartition, 2, time.Hour)
		c.must(err)
		time.Sleep(5 * time.Second)
		s.pace.MaxUnavailable = 2
		for range 60 {
			s.group.Names = shuffled(c.random, []string{c.workers[0].name, c.workers[1].name})[:1+c.random.IntN(2)]
			s.runRandomCommand()
			time.Sleep(3 * time.Second)
			s.checkHolds()
		}
		c.must(s.upgrade(s.buildImage("good-1", barn.StateVersion), "good-1", true))
		time.Sleep(3 * time.Second)
		w.restoreUnderFaults(0, func() {}) // its run needs both workers
		s.awaitState(rollout.Cancelled, rollout.Done)
		s.checkHolds()
	})
}

func (s *rolloutSite) runRandomCommand() {
	ctx := s.t.Context()
	command := pick(s.random, []string{firstImage, "good-1", "good-2", "reboot", "pause", "resume", "cancel", "undo"})
	s.event("the operator's command is %s for %v", command, s.group.Names)
	var err error
	switch {
	case strings.HasPrefix(command, goodImage):
		err = s.upgrade(s.buildImage(command, barn.StateVersion), command, true)
	case command == "reboot":
		_, err = s.rollouts.Start(ctx, &v1.StartRolloutRequest{Nodes: s.group.Names, Limits: s.pace.Limits(2)})
	default:
		req := &v1.ChangeRolloutRequest{Action: command}
		if command == "cancel" {
			req.Nodes = s.group.Names[1:]
		}
		if _, err = s.rollouts.Change(ctx, req); errors.Is(err, errs.NotFound) || errors.Is(err, errs.Conflict) {
			return
		}
	}
	s.must(err)
}

func (s *rolloutSite) checkHolds() {
	list, err := s.rollouts.List(s.t.Context(), &v1.ListRolloutsRequest{})
	s.must(err)
	for _, w := range s.workers {
		var running []uint32
		wanted := map[string]int{}
		for _, r := range list.Rollouts {
			if !slices.ContainsFunc(r.Nodes, func(step *rollout.Step) bool { return step.Name == w.name && rollout.Remains(step) }) {
				continue
			}
			wanted[r.Kind]++
			if r.State == rollout.Running {
				running = append(running, r.Id)
			}
		}
		holder := s.node(w.name).Rollout
		if wanted[rollout.Upgrade] > 1 || wanted[rollout.Reboot] > 1 || (holder != 0 || len(running) > 0) && !slices.Contains(running, holder) {
			s.violation("rollout %d holds %s: %v", holder, w, list)
		}
	}
}

// rolloutSite is the operator of a rollout, and the machines' firmware. Machines reboot only while it waits.
type rolloutSite struct {
	*cluster
	rollouts v1.RolloutServiceClient
	pace     upgrade.Pace
	group    upgrade.Group
	machines []*rebootable
	latest   *v1.Rollout
	crashed  time.Time // when the leader last did
}

type rebootable struct {
	machine
	*software
	imageBefore string
	reboots     int
	back        repairs // switches the machine on at backAt
	backAt      time.Time
}

func (c *cluster) newRolloutSite() *rolloutSite {
	s := &rolloutSite{cluster: c, rollouts: v1.NewRolloutServiceClient(c.api), pace: upgrade.Pace{
		MaxUnavailable: 1 + c.random.Int32N(4), Canaries: 1, Soak: 30 * time.Second, Timeout: 2 * time.Minute, Backfill: time.Minute,
	}}
	for _, n := range c.controls {
		s.machines = append(s.machines, &rebootable{machine: n, software: &n.software, imageBefore: n.software.image()})
	}
	for _, n := range c.workers {
		s.machines = append(s.machines, &rebootable{machine: n, software: &n.software, imageBefore: n.software.image()})
	}
	return s
}

// rebootNodes does what `runink node reboot` does.
func (c *cluster) rebootNodes(names ...string) {
	defer c.oracle.disrupt()()
	s := c.newRolloutSite()
	_, err := call(c.t.Context(), s.rollouts.Start, &v1.StartRolloutRequest{Nodes: names, Limits: s.pace.Limits(len(names))})
	c.must(err)
	s.awaitState(rollout.Done)
	for _, m := range s.machines {
		if m.reboots > 1 || (m.reboots == 1) != slices.Contains(names, m.base().name) {
			c.violation("%s has rebooted %d times", m.base(), m.reboots)
		}
	}
}

// rollOutImage upgrades a healthy cluster, possibly with a dead worker and the loss of the leader. It reverses a bad
// image, and sometimes a good one. Afterwards the cluster is healthy.
func (c *cluster) rollOutImage(behaviour string) {
	defer c.oracle.disrupt()()
	s, image := c.newRolloutSite(), fmt.Sprint(behaviour, "-", c.random.Uint32())
	workers := shuffled(c.random, s.machines[len(c.controls):])
	netbooted := workers[0]
	s.serve(netbooted, image)
	var revive repairs
	if len(workers) > 1 && c.random.IntN(3) > 0 {
		revive = c.switchOff(workers[1])
		// A node that dies just before its order looks like one that the image has killed.
		s.await("the loss of the worker", func() bool { return s.node(workers[1].base().name).State == "lost" })
	}
	c.event("the operator rolls out %s with %+v", image, s.pace)
	c.must(s.upgrade(s.buildImage(image, barn.StateVersion), image, true))
	s.loseLeaderSoon()

	if behaviour == goodImage {
		s.awaitState(rollout.Waiting, rollout.Done)
		revive.run()
		s.awaitState(rollout.Done)
		s.checkImages(func(*rebootable) string { return image })
	} else {
		ends := []string{rollout.Stopped}
		if behaviour == sickImage && len(workers) <= 2 { // All workers are canaries, and may return before any is unhealthy.
			ends = append(ends, rollout.Done)
		}
		s.checkStopped(s.awaitState(ends...), workers[1:])
		revive.run()
	}
	if behaviour != goodImage || c.random.IntN(2) == 0 {
		c.event("the operator reverses the rollout")
		s.serve(netbooted, netbooted.imageBefore)
		_, err := call(c.t.Context(), s.rollouts.Change, &v1.ChangeRolloutRequest{Action: "undo"})
		c.must(err)
		s.loseLeaderSoon()
		s.awaitState(rollout.Done)
		s.checkImages(func(m *rebootable) string { return m.imageBefore })
	}
	netbooted.locked(func() { netbooted.installed, netbooted.served = netbooted.served, "" })
	c.awaitHealthy()
}

func (s *rolloutSite) serve(m *rebootable, image string) {
	m.locked(func() { m.served = image })
	s.await("the agent's report", func() bool { return s.node(m.base().name).GetProgram().GetNetboot() })
}

func (s *rolloutSite) node(name string) *v1.Node {
	n, err := call(s.t.Context(), v1.NewNodeServiceClient(s.api).Get, &v1.GetNodeRequest{Name: name})
	s.must(err)
	return n
}

func (s *rolloutSite) buildImage(name string, stateVersion uint16) upgrade.Target {
	dir := s.newDir("image")
	for file, data := range nodedisk.ImageFiles(uki.Parts{Manifest: fmt.Appendf(nil, `{"version":%q,"state_version":%d}`, name, stateVersion)}) {
		s.must(os.WriteFile(filepath.Join(dir, file), data, 0o644))
	}
	target, err := upgrade.FromImage(dir)
	s.must(err)
	target.Netboot = true
	return target
}

// upgrade does what `runink node upgrade` does, but the archive holds only the image's name.
func (s *rolloutSite) upgrade(target upgrade.Target, image string, detach bool) error {
	_, err := upgrade.Run(s.t.Context(), s.api, target, upgrade.Options{
		Group: s.group, Pace: s.pace, Detach: detach, Progress: io.Discard,
		Upload: func(ctx context.Context, _ string) (string, error) {
			return inprocess.Upload(ctx, s.api, release.Owner, []byte(image))
		},
	})
	return err
}

// loseLeaderSoon crashes the leader's server. A power cut could end a trial, and so rightly stop a good rollout.
func (s *rolloutSite) loseLeaderSoon() {
	at := time.Now().Add(upTo(s.random, 2*time.Minute))
	s.await("the next fault", func() bool { return time.Now().After(at) })
	i := slices.IndexFunc(s.controls, s.isLeader)
	if i < 0 || !s.controls[i].isUp() {
		return
	}
	s.event("the process of the leader %s crashes", s.controls[i])
	m := s.machines[i]
	m.back = repairs{s.oracle.impair(m.base()), m.startProcess}
	m.backAt = time.Now().Add(upTo(s.random, time.Minute))
	m.killProcess()
	s.crashed = time.Now()
}

func (s *rolloutSite) await(what string, done func() bool) {
	s.cluster.await(what, func(context.Context) error {
		for _, m := range s.machines {
			s.operate(m)
		}
		if !done() {
			return fmt.Errorf("the rollout is %v", s.latest)
		}
		return nil
	})
}

func (s *rolloutSite) operate(m *rebootable) {
	switch {
	case m.back != nil && time.Now().After(m.backAt):
		m.back.run()
		m.back = nil
	case m.base().isUp() && m.tick():
		s.checkMayReboot(m)
		m.reboots++
		m.back = s.switchOff(m)
		m.backAt = time.Now().Add(upTo(s.random, 25*time.Second))
	}
}

func (s *rolloutSite) checkMayReboot(m *rebootable) {
	switch n := m.machine.(type) {
	case *workerNode:
		n.keeper.mu.Lock()
		defer n.keeper.mu.Unlock()
		for id, slice := range n.keeper.slices {
			if slice.exit == nil {
				s.violation("%s reboots while it runs %s", n, id)
			}
		}
	case *controlNode:
		var ordered bool
		m.locked(func() { ordered = m.wantsReboot })
		if !ordered || time.Since(s.crashed) < 10*time.Second || len(s.controls) != 3 { // the order may precede the crash
			return
		}
		if s.isLeader(n) || slices.ContainsFunc(s.controls, func(other *controlNode) bool { return !other.isUp() }) {
			s.violation("%s reboots while it leads, or while another control node is down", n)
		}
	}
}

// awaitState also waits until all machines have returned.
func (s *rolloutSite) awaitState(states ...string) *v1.Rollout {
	s.await(fmt.Sprint("the rollout to be ", states), func() bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
		defer cancel()
		r, err := s.rollouts.Get(ctx, &v1.GetRolloutRequest{})
		if err != nil {
			s.event("the rollout cannot be read: %v", err)
			return false
		}
		s.latest = r
		return slices.Contains(states, r.State) && !slices.ContainsFunc(r.Nodes, rollout.IsHeld) &&
			!slices.ContainsFunc(s.machines, func(m *rebootable) bool { return m.back != nil })
	})
	return s.latest
}

func (s *rolloutSite) checkImages(want func(*rebootable) string) {
	for _, m := range s.machines {
		if m.image() != want(m) {
			s.violation("%s runs %s instead of %s: %v", m.base(), m.image(), want(m), s.latest)
		}
	}
}

// checkStopped checks that only a canary got a bad image, and that doctor names a failed node and the repair.
func (s *rolloutSite) checkStopped(r *v1.Rollout, installed []*rebootable) {
	if tried := slices.DeleteFunc(slices.Clone(installed), func(m *rebootable) bool { return m.reboots == 0 }); len(tried) > 1 {
		s.violation("%d workers have tried the image: %v", len(tried), r)
	}
	failed := s.workers[0].name
	if r.State == rollout.Stopped {
		failed = r.Nodes[slices.IndexFunc(r.Nodes, rollout.HasFailed)].Name
	}
	s.awaitRepair(failed, fmt.Sprint("runink rollout undo ", r.Id))
}

func (s *rolloutSite) awaitRepair(node, command string) {
	s.await("doctor to name the repair", func() bool {
		return slices.ContainsFunc(doctor.Cluster(s.t.Context(), s.api), func(f doctor.Finding) bool {
			return f.Node == node && f.Command == command
		})
	})
}
