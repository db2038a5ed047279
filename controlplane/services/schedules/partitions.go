package schedules

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// A partitioned schedule follows one rule: it runs each partition that is stale, as soon as its inputs are current.
// staleness.go decides what is stale, and partitioninputs.go what is current.

// The records of partitions that have succeeded are kept apart, so that the leader's work does not grow with them.
const (
	unfinishedPartitions barn.Table[partitionRecord] = "/schedulework/"
	finishedPartitions   barn.Table[partitionRecord] = "/scheduledone/"
)

func (d *Definition) partitionKey(name string) string { return d.Herd + "/" + d.Name + "/" + name }

// partitionRecord is the state of a partition that has been stale.
type partitionRecord struct {
	Name string `json:"name"`
	// StaleAt is the log index of the last reason to run the partition. Its last run has read the tables as of Seen.
	StaleAt uint64 `json:"stale_at"`
	Seen    uint64 `json:"seen,omitempty"`
	// Requested is like StaleAt for a backfill, which can be withdrawn. NewInputs is the log index at which the schedule's
	// files have changed. That starts no run, because the new files may hold only recent rows.
	Requested uint64 `json:"requested,omitempty"`
	NewInputs uint64 `json:"new_inputs,omitempty"`
	// Attempt is a log index that identifies the next submission.
	Attempt uint64 `json:"attempt"`
	// Parallel is set while the partition belongs to a backfill.
	Parallel int `json:"parallel,omitempty"`

	Run     string `json:"run,omitempty"`
	Bundle  string `json:"bundle,omitempty"`
	Running bool   `json:"running,omitempty"`
	Failure string `json:"failure,omitempty"`
}

// The states of a partition.
const (
	partitionPending   = "pending"
	partitionRunning   = "running"
	partitionFailed    = "failed"
	partitionStale     = "stale"
	partitionSucceeded = "succeeded"
)

func (p *partitionRecord) state() string {
	switch {
	case p.Running:
		return partitionRunning
	case max(p.StaleAt, p.Requested) > p.Seen:
		return partitionPending
	case p.Failure != "":
		return partitionFailed
	case p.NewInputs > p.Seen:
		return partitionStale
	}
	return partitionSucceeded
}

// partition returns a record whose Attempt is 0 if the partition has never been stale.
func (d *Definition) partition(r barn.Reader, name string) (partitionRecord, error) {
	p, exists, err := unfinishedPartitions.Get(r, d.partitionKey(name))
	if err == nil && !exists {
		p, _, err = finishedPartitions.Get(r, d.partitionKey(name))
	}
	p.Name = name
	return p, err
}

func (d *Definition) allPartitions(r barn.Reader) ([]partitionRecord, error) {
	unfinished, err1 := unfinishedPartitions.List(r, d.partitionKey(""))
	finished, err2 := finishedPartitions.List(r, d.partitionKey(""))
	all := append(finished, unfinished...)
	slices.SortFunc(all, func(a, b partitionRecord) int { return cmp.Compare(a.Name, b.Name) })
	return all, cmp.Or(err1, err2)
}

func (d *Definition) editPartition(tx *barn.Tx, name string, edit func(*partitionRecord)) error {
	p, err := d.partition(tx, name)
	if err != nil {
		return err
	}
	if edit(&p); p.Attempt == 0 {
		return nil
	}
	if p.Seen == 0 && p.state() != partitionPending && tx.Has(feature.BackfillRequests) { // Its only request has been withdrawn.
		unfinishedPartitions.Delete(tx, d.partitionKey(name))
		return nil
	}
	from, to := finishedPartitions, unfinishedPartitions
	if p.state() == partitionSucceeded {
		from, to = to, from
	}
	if state := p.state(); state != partitionPending && state != partitionRunning {
		p.Parallel = 0
	}
	from.Delete(tx, d.partitionKey(name))
	return to.Put(tx, d.partitionKey(name), p)
}

func (d *Definition) deletePartitions(tx *barn.Tx, matches func(name string) bool) error {
	all, err := d.allPartitions(tx)
	for _, p := range all {
		if matches(p.Name) {
			unfinishedPartitions.Delete(tx, d.partitionKey(p.Name))
			finishedPartitions.Delete(tx, d.partitionKey(p.Name))
		}
	}
	return err
}

// checkPartitioning refuses to replace a schedule with one whose partitions are other intervals.
// next is as from plan.Partitioning.String.
func (d *Definition) checkPartitioning(next string) *errs.Error {
	if d.Partitioned == nil || d.Partitioned.String() == next {
		return nil
	}
	return errs.E(errs.Conflict, opPut, "schedule %s is partitioned %s, which cannot change", d.Name, d.Partitioned).
		WithHint("first run `runink schedule remove %s`, which forgets what partitions have run", d.Name)
}

// adoptPartitions prepares a schedule that replaces another to continue with its partitions.
func (s *Schedule) adoptPartitions(tx *barn.Tx, old *Definition) error {
	if err := old.checkPartitioning(s.Partitioned.String()); err != nil {
		return err
	}
	switch {
	case old.Partitioned == nil && s.Partitioned == nil:
		return nil
	case old.Partitioned == nil:
		s.Progress = Progress{}
		return nil
	case s.Partitioned.Since == old.Partitioned.Since && slices.Equal(s.On, old.On):
		return nil
	}
	s.Seen, s.Swept = 0, ""
	return s.deletePartitions(tx, func(name string) bool { return name < s.Partitioned.Since })
}

// recordNewInputs makes the partitions that have run stale, if the schedule's files are not those that it had.
func (s *Schedule) recordNewInputs(tx *barn.Tx, m barn.Meta, old []Input) error {
	isNew := func(in Input) bool {
		return !slices.ContainsFunc(old, func(had Input) bool { return had.Digest == in.Digest })
	}
	if !tx.Has(feature.BackfillRequests) || !slices.ContainsFunc(s.Inputs, isNew) {
		return nil
	}
	ran, err := s.partitionsThatRan(tx, nameRange{"", afterAllNames})
	for _, p := range ran {
		err = cmp.Or(err, s.editPartition(tx, p.Name, func(p *partitionRecord) { p.NewInputs = m.Index }))
	}
	return err
}

// partitionUpdate is the payload of CmdUpdatePartitions and CmdBackfill.
type partitionUpdate struct {
	Herd     string    `json:"herd"`
	Name     string    `json:"name"`
	Progress *Progress `json:"progress,omitempty"`
	// Stale holds, by partition, the log index of the reason to run it. 0 stands for that of this command.
	Stale    map[string]uint64 `json:"stale,omitempty"`
	Parallel int               `json:"parallel,omitempty"`
	Started  *partitionStart   `json:"started,omitempty"`
	Ended    []partitionEnd    `json:"ended,omitempty"`
	// ForgetFrom deletes the records from that of this partition on.
	ForgetFrom string `json:"forget_from,omitempty"`
}

// partitionStart is the outcome of a submission. It has a run or a failure.
type partitionStart struct {
	Partition string    `json:"partition"`
	Time      time.Time `json:"time"`
	Attempt   uint64    `json:"attempt"`
	Seen      uint64    `json:"seen"`
	Run       string    `json:"run,omitempty"`
	Bundle    string    `json:"bundle,omitempty"`
	Failure   string    `json:"failure,omitempty"`
}

type partitionEnd struct {
	Partition string `json:"partition"`
	Run       string `json:"run"`
	Failure   string `json:"failure,omitempty"`
}

// updatePartitions returns the number of partitions that it has made stale.
func updatePartitions(tx *barn.Tx, m barn.Meta, u partitionUpdate) (int, error) {
	s, err := Read(tx, "update partitions", u.Herd, u.Name)
	if err != nil {
		return 0, err
	}
	if u.Progress != nil {
		s.Progress = *u.Progress
	}
	if u.ForgetFrom != "" {
		err = s.deletePartitions(tx, func(name string) bool { return name >= u.ForgetFrom })
	}
	names := slices.Sorted(maps.Keys(u.Stale))
	for _, name := range names {
		err = cmp.Or(err, s.editPartition(tx, name, func(p *partitionRecord) {
			if u.Parallel > 0 && tx.Has(feature.BackfillRequests) {
				p.Requested = m.Index
			} else {
				p.StaleAt = max(p.StaleAt, cmp.Or(u.Stale[name], m.Index))
			}
			p.Attempt, p.Parallel = cmp.Or(p.Attempt, m.Index), cmp.Or(u.Parallel, p.Parallel)
		}))
	}
	if u.Parallel > 0 && len(names) > 0 {
		tx.Audit(map[string]string{"schedule": s.Name, "herd": s.Herd, "from": names[0], "to": names[len(names)-1]})
	}
	for _, end := range u.Ended {
		err = cmp.Or(err, s.editPartition(tx, end.Partition, func(p *partitionRecord) {
			if p.Run == end.Run {
				p.Running, p.Failure = false, end.Failure
			}
		}))
	}
	if start := u.Started; start != nil {
		err = cmp.Or(err, s.editPartition(tx, start.Partition, func(p *partitionRecord) {
			if p.Attempt == start.Attempt {
				p.Attempt, p.Seen, p.Run, p.Bundle, p.Running, p.Failure = m.Index, start.Seen, start.Run, start.Bundle, start.Run != "", start.Failure
			}
		}))
		if start.Run != "" {
			s.Run, s.RunTime = start.Run, start.Time
		}
	}
	return len(names), cmp.Or(err, store(tx, &s))
}
