package tasks

import (
	"context"
	"reflect"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
)

// A successor lists the sources again, and then chooses between its own listings and those in the journal. The journal
// comes from workers, which may run user code, so no task reads a split that only the journal names.

// isSnapshot reports whether a listing ends with the process that has made it, as that of a database does.
func isSnapshot(l files.Listing) bool { return !l.Repeatable() || l.Readers() > 0 }

// eachSource calls f for the sources of the slices that are divided. stage is the index in the slice's stages.
func (c *Coordinator) eachSource(f func(sl *planSlice, stage int, info *engine.StageInfo)) {
	for _, sl := range c.slices {
		for i := range sl.division.Stages {
			if info := &sl.division.Stages[i]; info.Source != nil {
				f(sl, i, info)
			}
		}
	}
}

// chooseListings keeps the journal's listings of files, unless one of their files has changed or is gone. It keeps all
// or none, because two sources may read one snapshot of a table.
func (c *Coordinator) chooseListings() {
	unchanged := true
	c.eachSource(func(_ *planSlice, _ int, info *engine.StageInfo) {
		if l := info.Source.Listing; unchanged && !isSnapshot(l) {
			old, ok := c.past.Sources[info.Name]
			unchanged = ok && !slices.ContainsFunc(old.splits(), absentFrom(l))
		}
	})
	c.sources = map[string]sourceRecord{}
	c.eachSource(func(sl *planSlice, stage int, info *engine.StageInfo) {
		if old := c.past.Sources[info.Name]; unchanged && !isSnapshot(info.Source.Listing) {
			sl.shares[stage], info.Source.Skipped = old.Shares, old.Skipped
		}
		c.sources[info.Name] = sourceRecord{sl.shares[stage], info.Source.Skipped}
	})
}

func (r sourceRecord) splits() (all []files.Split) {
	for _, share := range r.Shares {
		all = append(all, share.Splits...)
	}
	return all
}

// absentFrom returns a function that reports whether a listing lacks the file of a split, or has another version.
func absentFrom(l files.Listing) func(files.Split) bool {
	byVersion := map[[2]string]*files.Split{}
	for i, s := range l.Splits {
		byVersion[[2]string{s.Name, s.Version}] = &l.Splits[i]
	}
	return func(old files.Split) bool {
		s := byVersion[[2]string{old.Name, old.Version}]
		return s == nil || s.Size != old.Size || !sameJSON(s.File, old.File) || !sameJSON(s.Table, old.Table)
	}
}

// sameJSON is like reflect.DeepEqual, but ignores the differences that the journal does not keep, such as that between
// a nil and an empty list.
func sameJSON(a, b any) bool {
	if reflect.DeepEqual(a, b) {
		return true
	}
	x, errA := digestOf(a)
	y, errB := digestOf(b)
	return errA == nil && errB == nil && x == y
}

// takeShares returns the shares of the source that the next stage reads. isExpired is true if they belong to the
// snapshot of an earlier coordinator, which has been read completely.
func (p *stagePlan) takeShares() (shares []files.Share, isExpired bool) {
	number := p.current - p.slice.first
	shares = p.slice.shares[number]
	delete(p.slice.shares, number)
	if !isSnapshot(p.info.Source.Listing) {
		return shares, false
	}
	old := p.past.Sources[p.info.Name]
	// The dead letter of a later stage may read its record from a seekable split again.
	seekable := slices.DeleteFunc(old.splits(), func(s files.Split) bool { return !s.Seekable })
	if !p.past.hasAllOutputs(len(p.stages), len(old.Shares)) || slices.ContainsFunc(seekable, absentFrom(p.info.Source.Listing)) {
		p.endReplay() // Equal splits need not have equal rows.
		return shares, false
	}
	p.sources[p.info.Name] = old
	return old.Shares, true
}

// hasAllOutputs reports whether all tasks of a stage have finished, and the survivors hold their outputs.
func (p *past) hasAllOutputs(stage, tasks int) bool {
	s := p.Stages[stage]
	if s == nil || tasks == 0 || len(s.Tasks) != tasks {
		return false
	}
	for i, t := range s.Tasks {
		if slices.ContainsFunc(t.Outputs, func(o outputRecord) bool { return p.holders[o.id(stage, i)] == nil }) {
			return false
		}
	}
	return true
}

// checkSnapshot fails if the next task would have to read an expired snapshot.
func (c *Coordinator) checkSnapshot() error {
	if s := c.active(); s != nil && s.isExpired {
		return errs.E(errs.Conflict, "read "+s.source, "some rows must be read again, but their snapshot has ended with an earlier attempt")
	}
	return nil
}

// digestFiles sets the filesDigest of a slice that runs as one task, and so has no shares that name its files.
func (c *Coordinator) digestFiles(ctx context.Context, sl *planSlice) (err error) {
	job := &c.local.cfg.Job
	var seekable []any
	for i := range job.Plan.Blocks {
		name := job.Plan.Blocks[i].Name
		if job.Inputs[name] == nil || !slices.Contains(job.Plan.SlicesOf(name), sl.name) {
			continue
		}
		splits, err := job.Inputs[name].Splits(ctx)
		if err != nil {
			return err
		}
		for _, s := range splits {
			if s.Seekable {
				seekable = append(seekable, s)
			}
		}
	}
	sl.filesDigest, err = digestOf(seekable...)
	return err
}
