package scheduler

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/sorted"
)

// Queue holds the groups that wait, so that deciding about them costs what changed and not
// how many there are. Its Pass decides as Place would about all of them, in their order: the
// same groups are placed on the same nodes, and the same are left waiting.
//
// Two facts make that possible. Groups of one shape have one answer, so only the first of
// each has to be asked for (a queue of a hundred thousand runs is mostly a few pipelines).
// And what is placed only takes room and adds constraints, so a shape that found no place
// finds none until something is given back, of which Freed tells. The reasons of a group are
// as of when its shape was last asked for; what was placed since may have left even less.
//
// Groups are in the order of their priorities, which within a shape is that of their ages. Jobs that would borrow come after
// all others. Each Pass makes the holds of waiting jobs anew, so the nodes that the last one held count as given back.
//
// The owner tells the Queue of every change of the State that is not a Use: a Release with
// Released, anything else with Freed. It is for one goroutine at a time, and as pure as Place:
// no clock, no I/O, no randomness.
type Queue struct {
	count   int
	runs    map[string][]*waiting // by run, regions ascending
	shapes  map[string]*line
	open    map[*line]struct{} // lines whose first group may find a place
	ended   []released         // released since the last Pass
	held    []*node            // kept for waiting jobs by the last Pass
	stale   bool               // the holds of the last Pass may be out of date
	aged    bool               // since the last Pass
	planned int                // lines of planned runs
	ending  []Preemption       // decided by the last Pass
	news    bool               // what is said of a group changed, see News
}

type released struct {
	run, node string
	job       bool
}

type waiting struct {
	at    int64
	group Group
	in    *line
}

// line is the groups of one shape, in order.
type line struct {
	shape   string
	bound   bool // to what other regions of its run have on nodes: it is of one group
	groups  sorted.Set[*waiting]
	refused *Unplaced // the answer to the one that was asked for last; nil while open at first
	gaveUp  bool      // the last search may have missed a place
	kept    Plan      // for its first group
	near    bool      // open only for what was released on some nodes
}

func lessWaiting(a, b *waiting) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	return cmp.Or(cmp.Compare(a.group.Run, b.group.Run), cmp.Compare(a.group.Region, b.group.Region)) < 0
}

// NewQueue returns an empty Queue.
func NewQueue() *Queue {
	return &Queue{runs: map[string][]*waiting{}, shapes: map[string]*line{}, open: map[*line]struct{}{}}
}

// Add has a group wait since at, in nanoseconds. Equal priorities are in the order of at, then of run and region. free
// says that nothing the slices of other regions of its run do matters to this one: the run
// has no other region, or it has no QOS and no slice with ColocateWith, Domain or SpreadNode. A group that
// waits already is replaced.
func (q *Queue) Add(at int64, g Group, free bool) {
	q.Remove(g.Run, g.Region)
	shape := "one\x00" + g.Run + "\x00" + strconv.Itoa(g.Region)
	if free {
		shape = "any\x00" + shapeOf(&g)
	}
	l := q.shapes[shape]
	if l == nil {
		l = &line{shape: shape, bound: !free, groups: sorted.NewSet(lessWaiting)}
		q.shapes[shape] = l
		q.open[l] = struct{}{}
		q.planned += b2i(g.Terms.planned())
	} else if first, ok := l.groups.Min(); ok && sameNames(first.group.Slices, g.Slices) {
		g.Slices, g.Terms = first.group.Slices, first.group.Terms // one copy for all
	}
	w := &waiting{at: at, group: g, in: l}
	l.groups.Set(w)
	q.count++
	of := append(q.runs[g.Run], w)
	slices.SortFunc(of, func(a, b *waiting) int { return cmp.Compare(a.group.Region, b.group.Region) })
	q.runs[g.Run] = of
	q.news = q.news || l.refused != nil
}

func sameNames(a, b []Slice) bool {
	return slices.EqualFunc(a, b, func(x, y Slice) bool { return x.Name == y.Name })
}

// Remove ends a group's waiting; one that does not wait is no error.
func (q *Queue) Remove(run string, region int) {
	of := q.runs[run]
	i := slices.IndexFunc(of, func(w *waiting) bool { return w.group.Region == region })
	if i < 0 {
		return
	}
	w := of[i]
	if q.count--; len(of) > 1 {
		q.runs[run] = slices.Delete(of, i, i+1)
	} else {
		delete(q.runs, run)
	}
	if first, _ := w.in.groups.Min(); first == w {
		w.in.groups.PopMin()
	} else {
		w.in.groups.Delete(w)
	}
	q.stale = q.stale || w.in.kept.Start > 0
	if w.in.groups.Len() == 0 {
		delete(q.shapes, w.in.shape)
		delete(q.open, w.in)
		q.planned -= b2i(w.group.Terms.planned())
	}
}

// Len is how many groups wait.
func (q *Queue) Len() int { return q.count }

// Freed says that the State changed in a way that may let any group fit that did not:
// whatever became of a node or a herd. The next Pass renews the reasons of all.
func (q *Queue) Freed() {
	for _, l := range q.shapes {
		q.open[l] = struct{}{}
	}
	q.ended = nil
}

// Aged says that time has passed or the priorities have changed. The next Pass looks for the best nodes for each waiting
// job again.
func (q *Queue) Aged() { q.stale, q.aged = q.stale || q.planned > 0, true }

// Preemptions returns the groups that the last Pass chose to end. The owner sets their Leaves before the next Pass.
func (q *Queue) Preemptions() []Preemption { return q.ending }

// Released says that a slice was released. The next Pass looks only at what that may help;
// the reasons of the rest stay as they were.
func (q *Queue) Released(p Placed) {
	if len(q.shapes) > len(q.open) {
		q.ended = append(q.ended, released{p.Run, p.Node, p.Terms.isJob()})
	}
}

// Due reports whether a Pass may place something.
func (q *Queue) Due() bool { return len(q.open) > 0 || len(q.ended) > 0 || q.stale }

// News reports whether what Why says of some group may have changed since News was last
// called.
func (q *Queue) News() bool {
	n := q.news
	q.news = false
	return n
}

// Why says of each waiting group of a run that was not found a place what kept it, regions
// ascending.
func (q *Queue) Why(run string) []Unplaced {
	var out []Unplaced
	for _, w := range q.runs[run] {
		if u := w.in.refused; u != nil {
			out = append(out, renamed(u, &w.group))
		}
	}
	return out
}

// Summary is the Summary of the first that Why says, "" if it says nothing.
func (q *Queue) Summary(run string) string {
	for _, w := range q.runs[run] {
		if u := w.in.refused; u != nil {
			return summaryFor(u, &w.group)
		}
	}
	return ""
}

// summaryFor is u's Summary, said of another group of its shape.
func summaryFor(u *Unplaced, g *Group) string {
	if len(g.Slices) == 1 && len(u.Reasons) > 0 && u.Reasons[0].Slice != "" {
		if rest, ok := strings.CutPrefix(u.Summary, "slice "+u.Reasons[0].Slice); ok {
			return "slice " + g.Slices[0].Name + rest
		}
	}
	return u.Summary
}

// renamed is what was said of one group, said of another of its shape. Shapes of one slice
// have no name in them.
func renamed(u *Unplaced, g *Group) Unplaced {
	out := *u
	out.Run, out.Region = g.Run, g.Region
	if len(g.Slices) != 1 {
		return out
	}
	out.Summary = summaryFor(u, g)
	out.Reasons = slices.Clone(u.Reasons)
	for i, r := range out.Reasons {
		if r.Slice != "" {
			out.Reasons[i].Slice = g.Slices[0].Name
		}
	}
	return out
}

// shapeOf is equal for groups of which the same becomes while nothing of their runs is on
// nodes, apart from the names of the group and of an only slice.
func shapeOf(g *Group) string {
	if len(g.Slices) == 1 && g.Slices[0].Name != "" {
		one := g.Slices[0]
		one.Name = ""
		return writeShape(&Group{Herd: g.Herd, Slices: []Slice{one}, Terms: g.Terms})
	}
	return writeShape(g)
}

// Wait is what the last Pass found out about a waiting job.
type Wait struct {
	Limit    *Reason // the limit that keeps it back, if one does
	Reserved bool    // nodes that suit it have room, and a reservation keeps it off them
	// Start is set for a job for which nodes are kept: it starts then at the latest. It may be Never.
	Start int64
	Ahead bool // another job comes first
}

// WaitOf returns what is known about a waiting job; false if the run does not wait or was not looked at yet.
func (q *Queue) WaitOf(run string) (Wait, bool) {
	of := q.runs[run]
	if len(of) == 0 || of[0].in.refused == nil {
		return Wait{}, false
	}
	w, u := of[0], of[0].in.refused
	if first, _ := w.in.groups.Min(); u.limited {
		return Wait{Limit: &u.Reasons[0]}, true
	} else if w.in.kept.Start > 0 && first == w {
		return Wait{Start: w.in.kept.Start}, true
	}
	reserved := w.in.kept.Start == 0 && slices.ContainsFunc(u.Reasons, func(r Reason) bool { return r.Dimension == "maintenance" || r.Dimension == "reservation" })
	return Wait{Reserved: reserved, Ahead: len(q.held) > 0}, true
}
