package jobs

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// Size, rank and system of a job depend on its partition, so it waits in one at a time. The leader moves a job that names
// several when its partition has no room for it and another one has.

// movable has the jobs with several partitions that have not started, by id.
const movable service.Table[uint64] = "/job/movable/"

const (
	maxChoices = 16
	// movesAtOnce bounds the jobs that the leader looks at in a second, the oldest first.
	movesAtOnce = 100
)

// choices are the partitions that suit a job, and the time limit that it asked for.
type choices struct {
	Partitions []string `json:"partitions"`
	TimeLimit  int64    `json:"time_limit,omitempty"`
}

// size sizes a job for the first of its partitions that suits it.
func (s *server) size(v *siteView, r *record) error {
	names := strings.Split(r.Spec.Partition, ",")
	if len(names) == 1 {
		return s.sizeInOne(v, r)
	} else if len(names) > maxChoices {
		return errs.E(errs.Invalid, "", "a job may name at most %d partitions", maxChoices)
	}
	all, err := v.partitions()
	if err != nil {
		return err
	}
	c := &choices{TimeLimit: r.Spec.TimeLimitSeconds}
	for _, name := range names {
		_, refusal := s.sizedFor(v, r, name, c.TimeLimit)
		if !slices.ContainsFunc(all, func(p *v1.Partition) bool { return p.Name == name }) {
			return cmp.Or[error](refusal, errs.E(errs.Invalid, "", "the list of partitions has an empty name"))
		} else if err = cmp.Or(err, refusal); refusal == nil {
			c.Partitions = append(c.Partitions, name)
		}
	}
	if len(c.Partitions) == 0 {
		return err
	}
	if r.Spec.Partition = c.Partitions[0]; len(c.Partitions) > 1 && v.StateVersion() >= 3 {
		r.Choices = c
	}
	return s.sizeInOne(v, r)
}

// sizedFor returns the spec and the size that a job would have in a partition.
func (s *server) sizedFor(v *siteView, r *record, partition string, limit int64) (*record, error) {
	sized := &record{ID: r.ID, User: r.User, UID: r.UID, Spec: proto.CloneOf(r.Spec), Choices: r.Choices}
	sized.Spec.Partition, sized.Spec.TimeLimitSeconds = partition, limit
	return sized, s.sizeInOne(v, sized)
}

func (r *record) offerToMove(tx *barn.Tx) error {
	if r.Choices == nil {
		movable.Delete(tx, key(r.ID))
		return nil
	}
	return movable.Put(tx, key(r.ID), r.ID)
}

// relocation is an element of the payload of cmdMove.
type relocation struct {
	From *v1.JobSpec `json:"from"`
	To   *record     `json:"to"`
}

// move passes over jobs that have started or changed since the leader looked at them.
func move(tx *barn.Tx, m barn.Meta, all []relocation) (any, error) {
	for _, x := range all {
		r, ok, err := records.Get(tx, key(x.To.ID))
		if err != nil {
			return nil, err
		} else if !ok || r.over() || r.Ran || r.Choices == nil || !proto.Equal(r.Spec, x.From) {
			continue
		}
		tasks, err := activeTasks.List(tx, key(r.ID))
		if err == nil {
			err = r.resize(tx, m.Time, x.To, tasks)
		}
		if err := cmp.Or(err, advance(tx, m.Time, r)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// moveToRoom moves jobs until ctx ends.
func (s *server) moveToRoom(ctx context.Context) error {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		moves, err := s.relocations(readSite(v))
		if err == nil && len(moves) > 0 {
			err = s.h.ProposeAs(ctx, "system:jobs", cmdMove, moves, "", nil)
		}
		if err != nil {
			return err
		}
	}
}

func (s *server) relocations(v *siteView) (moves []relocation, err error) {
	var waiting []*record
	eachErr := movable.Each(v, "", func(id uint64) bool {
		var r *record
		if r, err = find(v, id); err == nil && r.HeldBy == "" && r.Blocked == "" {
			waiting = append(waiting, r)
		}
		return err == nil && len(waiting) < movesAtOnce
	})
	if err := cmp.Or(err, eachErr); err != nil || len(waiting) == 0 {
		return nil, err
	}
	nodes, nodeErr := s.runs.Nodes(v.View)
	partitions, err := v.partitions()
	if err := cmp.Or(nodeErr, err); err != nil {
		return nil, err
	}
	free := freeRoom{nodes, partitions, map[string]scheduler.Resources{}}
	for _, r := range waiting {
		if free.take(r) {
			continue
		}
		for _, name := range r.Choices.Partitions {
			// A partition that has changed and refuses the job is no choice.
			if to, refusal := s.sizedFor(v, r, name, r.Choices.TimeLimit); refusal == nil && name != r.Spec.Partition && free.take(to) {
				moves = append(moves, relocation{r.Spec, to})
				break
			}
		}
	}
	return moves, nil
}

// freeRoom is what the nodes have left, less what earlier jobs will take.
type freeRoom struct {
	nodes      []*v1.Node
	partitions []*v1.Partition
	taken      map[string]scheduler.Resources
}

// take reports whether a job fits, and then counts it.
func (f freeRoom) take(r *record) bool {
	if slices.ContainsFunc(f.partitions, func(p *v1.Partition) bool { return p.Name == r.Spec.Partition && p.Down }) {
		return false
	}
	chosen := map[string]scheduler.Resources{}
	for _, slice := range r.runSpec(r.ID, time.Time{}).Slices {
		at := slices.IndexFunc(f.nodes, func(n *v1.Node) bool {
			_, has := chosen[n.Name]
			used := scheduler.ResourcesOf(n.Allocated).Plus(f.taken[n.Name])
			return !has && n.State == model.NodeReady && used.Plus(slice.Needs).Lacking(scheduler.ResourcesOf(n.Capacity)) == "" &&
				!slices.ContainsFunc(slice.NodeLabels(), func(label string) bool { return !scheduler.HasLabel(n.Labels, label) })
		})
		if at < 0 {
			return false
		}
		chosen[f.nodes[at].Name] = slice.Needs
	}
	for name, needs := range chosen {
		f.taken[name] = f.taken[name].Plus(needs)
	}
	return true
}
