package runs

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/apiclient"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// listQuery selects one page of runs.
type listQuery struct {
	listKey
	search string // in lower case
	owner  string
	order  string     // as in ListRunsRequest
	after  indexEntry // the last run of the previous page; zero for the first page
	limit  int

	foldArrays bool
	showsJob   JobFilter
}

func (q *listQuery) matches(r *indexEntry) bool {
	return (q.owner == "" || q.owner == r.owner) && (!r.job || q.showsJob(r.herd, r.owner)) &&
		(strings.Contains(r.herd, q.search) || strings.Contains(runOfNewest(r.key), q.search) || strings.Contains(strings.ToLower(r.name), q.search))
}

// find returns one page of runs. The index's sets are ordered newest first, so if the query asks for that order, the
// search stops as soon as the page is full. For any other order, find scans the whole set and keeps at most two
// pages of candidates in memory.
func (l *runIndex) find(q listQuery) []indexEntry {
	set := l.sets[q.listKey]
	if set == nil {
		return nil
	}
	compare, from := ordering(q.order), ""
	presorted := q.order == "" || q.order == "-submitted"
	if presorted && !q.foldArrays { // folding must see the arrays on earlier pages
		from = q.after.key
	}
	var page []indexEntry
	seenArrays := map[uint64]bool{}
	full := false // page[:q.limit] is sorted, so a run that sorts after its last element cannot be in the result
	set.Ascend(from, func(key string) bool {
		r := l.runs[runOfNewest(key)]
		if seenArrays[r.array] || !q.matches(&r) {
			return true
		}
		if q.foldArrays && r.array != 0 {
			seenArrays[r.array] = true
		}
		if q.after.key != "" && compare(r, q.after) <= 0 || full && compare(r, page[q.limit-1]) > 0 {
			return true
		}
		page = append(page, r)
		if len(page) == 2*q.limit {
			slices.SortFunc(page, compare)
			page, full = page[:q.limit], true
		}
		return !presorted || len(page) < q.limit
	})
	slices.SortFunc(page, compare)
	return page[:min(len(page), q.limit)]
}

// countArrayRuns sets ArrayRuns in the runs that belong to arrays.
func (l *runIndex) countArrayRuns(page []*apiv1.Run) {
	counts := map[uint64]map[string]int32{}
	for _, r := range page {
		if r.ArrayId != 0 {
			r.ArrayRuns = map[string]int32{}
			counts[r.ArrayId] = r.ArrayRuns
		}
	}
	if len(counts) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.runs {
		if byPhase := counts[r.array]; byPhase != nil {
			byPhase[r.phase]++
		}
	}
}

// arrayOf returns the ID of a job's array, or 0 if the job is not an array element.
func arrayOf(p *model.Program) uint64 {
	if p.Task == p.Job {
		return 0
	}
	return p.Job
}

func ordering(order string) func(a, b indexEntry) int {
	field, descending := strings.CutPrefix(order, "-")
	return func(a, b indexEntry) (c int) {
		switch field {
		case "submitted":
			c = strings.Compare(b.key, a.key)
		case "name":
			c = strings.Compare(a.name, b.name)
		case "herd":
			c = strings.Compare(a.herd, b.herd)
		case "state":
			c = strings.Compare(a.phase, b.phase)
		case "duration":
			c = cmp.Compare(a.duration, b.duration)
		}
		switch {
		case c == 0:
			return strings.Compare(a.key, b.key)
		case descending:
			return -c
		}
		return c
	}
}

// Sort sorts runs in the same order as List. It is used to merge several lists.
func Sort(runs []*apiv1.Run, order string) {
	keys := make(map[*apiv1.Run]indexEntry, len(runs))
	for _, r := range runs {
		keys[r] = indexEntry{
			key:  model.NewestKey(&model.Spec{ID: r.Id, Submitted: apiclient.Time(r.Submitted)}),
			herd: r.Herd, phase: r.State, name: r.Name, duration: runDuration(apiclient.Time(r.Started), apiclient.Time(r.Ended)),
		}
	}
	compare := ordering(order)
	slices.SortFunc(runs, func(a, b *apiv1.Run) int { return compare(keys[a], keys[b]) })
}

func runDuration(started, ended time.Time) time.Duration {
	if started.IsZero() || ended.IsZero() {
		return 0
	}
	return ended.Sub(started)
}

// readSpec extracts the name, owner and job from an encoded Spec. It decodes only those fields, for speed, because
// a replica reads every run at startup. If the value is deleted or corrupt, the name and owner stay empty. List
// reports the corruption when it returns the run.
func (l *indexEntry) readSpec(data []byte) {
	l.job, l.array = false, 0
	const programKey = `,"program":`
	if i := bytes.Index(data, []byte(programKey+`{"job":`)); i >= 0 {
		var p model.Program
		if json.NewDecoder(bytes.NewReader(data[i+len(programKey):])).Decode(&p) == nil {
			l.job, l.array = true, arrayOf(&p)
		}
	}
	if head, _, ok := bytes.Cut(data, []byte(`,"bundle_digest":`)); ok {
		data = append(slices.Clip(head), '}')
	}
	var s struct{ Name, Owner string }
	l.name, l.owner = "", ""
	if json.Unmarshal(data, &s) == nil {
		l.name, l.owner = s.Name, s.Owner
	}
}

// readState extracts the phase and duration from an encoded State.
func (l *indexEntry) readState(data []byte) {
	l.phase, l.duration = phaseOf(data), 0
	var s struct{ Started, Ended time.Time }
	if isFinal(l.phase) && json.Unmarshal(data, &s) == nil {
		l.duration = runDuration(s.Started, s.Ended)
	}
}
