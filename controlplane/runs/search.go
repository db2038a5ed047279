package runs

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/runs/model"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// listQuery selects one page of runs.
type listQuery struct {
	listKey
	search string // in lower case
	owner  string
	order  string // as in ListRunsRequest
	after  listed // the last run of the page before; zero for the first page
	limit  int
}

func (q *listQuery) matches(r *listed) bool {
	return (q.owner == "" || q.owner == r.owner) &&
		(strings.Contains(r.herd, q.search) || strings.Contains(runOfNewest(r.key), q.search) || strings.Contains(strings.ToLower(r.name), q.search))
}

// find returns one page. Newest first is the order of the sets, so that search stops when the page is full. Any other
// order reads the whole set and keeps the best two pages at most.
func (l *listing) find(q listQuery) []listed {
	set := l.sets[q.listKey]
	if set == nil {
		return nil
	}
	compare, from := ordering(q.order), ""
	presorted := q.order == "" || q.order == "-submitted"
	if presorted {
		from = q.after.key
	}
	var page []listed
	full := false // page[:q.limit] is sorted, and a run behind its last one cannot be in the result
	set.Ascend(from, func(key string) bool {
		r := l.runs[runOfNewest(key)]
		if !q.matches(&r) || q.after.key != "" && compare(r, q.after) <= 0 || full && compare(r, page[q.limit-1]) > 0 {
			return true
		}
		if page = append(page, r); len(page) == 2*q.limit {
			slices.SortFunc(page, compare)
			page, full = page[:q.limit], true
		}
		return !presorted || len(page) < q.limit
	})
	slices.SortFunc(page, compare)
	return page[:min(len(page), q.limit)]
}

func ordering(order string) func(a, b listed) int {
	field, descending := strings.CutPrefix(order, "-")
	return func(a, b listed) (c int) {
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
			c = cmp.Compare(a.took, b.took)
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

// Sort puts the runs of several lists into the order that List gives them.
func Sort(runs []*apiv1.Run, order string) {
	keys := make(map[*apiv1.Run]listed, len(runs))
	for _, r := range runs {
		keys[r] = listed{
			key:  model.NewestKey(&model.Spec{ID: r.Id, Submitted: fromTime(r.Submitted)}),
			herd: r.Herd, phase: r.State, name: r.Name, took: took(fromTime(r.Started), fromTime(r.Ended)),
		}
	}
	compare := ordering(order)
	slices.SortFunc(runs, func(a, b *apiv1.Run) int { return compare(keys[a], keys[b]) })
}

func took(started, ended time.Time) time.Duration {
	if started.IsZero() || ended.IsZero() {
		return 0
	}
	return ended.Sub(started)
}

// readSpec takes name and owner from a stored Spec. It decodes only the first fields, because a replica reads every
// run when it starts. A deleted or corrupt value leaves both empty; List reports the corruption when it shows the run.
func (l *listed) readSpec(data []byte) {
	if head, _, ok := bytes.Cut(data, []byte(`,"bundle_digest":`)); ok {
		data = append(slices.Clip(head), '}')
	}
	var s struct{ Name, Owner string }
	if l.name, l.owner = "", ""; json.Unmarshal(data, &s) == nil {
		l.name, l.owner = s.Name, s.Owner
	}
}

// readState does the same for the phase and the duration in a stored State.
func (l *listed) readState(data []byte) {
	l.phase, l.took = phaseOf(data), 0
	var s struct{ Started, Ended time.Time }
	if final(l.phase) && json.Unmarshal(data, &s) == nil {
		l.took = took(s.Started, s.Ended)
	}
}
