package main

import (
	"context"
	"hash/crc32"
	"path/filepath"
	"slices"
	"time"
)

// catalog holds a checkout's tasks, and what is known about them.
type catalog struct {
	root    string
	tasks   []task
	record  record
	costs   costs // from the record, or else from costsFile
	history history
}

func newCatalog(ctx context.Context, root, since string) (*catalog, error) {
	tasks, err := findTasks(ctx, root)
	if err != nil {
		return nil, err
	}
	rec, err := readRecord(filepath.Join(root, recordFile))
	if err != nil {
		return nil, err
	}
	known, err := readCosts(filepath.Join(root, costsFile))
	if err != nil {
		return nil, err
	}
	for name, p := range rec {
		if p.cost > 0 {
			known[name] = p.cost
		}
	}
	h, err := readHistory(ctx, root, since)
	if err != nil {
		return nil, err
	}
	return &catalog{root: root, tasks: tasks, record: rec, costs: known, history: h}, nil
}

// changed reports whether a task's files have changed since it last passed. For a task that has not run in this
// checkout, it reports whether they have changed since the base commit.
func (c *catalog) changed(k task) bool {
	if p, ok := c.record[k.name()]; ok {
		return p.digest != k.digest
	}
	return c.history.touches(k)
}

// queue returns the tasks that o selects in order of priority, and those that o asks for but that need not run.
//
// Changed tasks come first. Among them and among the others, the quick tests come first, because they test the most
// in a minute. The rest is ordered by the oldest pass, and in a fresh clone by the rotation alone.
func (c *catalog) queue(o options, tasks []task) (queue, needless []task) {
	ranks := map[string]int{}
	for _, k := range rotate(tasks, c.history.head) {
		if !o.asksFor(k) {
			continue
		}
		p, changed := c.record[k.name()], c.changed(k)
		passedSince := o.since != "" && p.digest != failedDigest && c.history.includes(p.commit)
		if o.selection == selectChanged && !changed || o.selection == selectAll && passedSince {
			needless = append(needless, k)
			continue
		}
		if !changed {
			ranks[k.name()] += 2
		}
		if k.part != partQuick {
			ranks[k.name()]++
		}
		queue = append(queue, k)
	}
	slices.SortStableFunc(queue, func(a, b task) int { return c.record[a.name()].at.Compare(c.record[b.name()].at) })
	slices.SortStableFunc(queue, func(a, b task) int { return ranks[a.name()] - ranks[b.name()] })
	return queue, needless
}

// rotate returns the tasks in their order, from a starting point that depends only on the commit. Tests of one package
// stay together, because they share builds and boots.
func rotate(tasks []task, commit string) []task {
	if len(tasks) == 0 {
		return nil
	}
	start := crc32.ChecksumIEEE([]byte(commit)) % uint32(len(tasks))
	return slices.Concat(tasks[start:], tasks[:start])
}

// status describes what is known about a task.
func (c *catalog) status(k task) string {
	p, ran := c.record[k.name()]
	result := "not run in this checkout"
	switch {
	case p.digest == failedDigest:
		result = "FAILED at " + p.commit
	case ran:
		result = "passed at " + p.commit
	}
	if p.digest != failedDigest && c.changed(k) {
		result += ", and its files have CHANGED"
	}
	return result + "; costs " + c.costs.of(k).String()
}

// save records the tasks that passed, either at once or on retry, and those that failed. finished holds the measured
// cost of each task that ran to its end.
func (c *catalog) save(t *tally, finished costs, at time.Time) error {
	if len(finished) == 0 {
		return nil
	}
	for _, k := range c.tasks {
		cost, ran := finished[k.name()]
		owned := func(f failure) bool { return k.owns(f.name) }
		p := c.record[k.name()]
		p.commit = c.history.head[:8]
		switch {
		case !ran:
			continue
		case slices.ContainsFunc(t.failures, owned):
			p.digest = failedDigest
		case k.long && t.byTest[k.name()] != "pass":
			continue
		default:
			p.at, p.digest, p.cost = at, k.digest, cost
			if slices.ContainsFunc(t.flaky, owned) {
				p.retries++
			}
		}
		c.record[k.name()] = p
	}
	return c.record.write(filepath.Join(c.root, recordFile), c.tasks)
}
