package ui

import (
	"cmp"
	"slices"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const (
	// stripLength is the number of partitions on one page of the strip.
	stripLength = 180
	// maxUnfinished is the number of rows in the table of unfinished partitions.
	maxUnfinished = 20
)

// The states of a partition that the API does not have.
const (
	partitionNotRun   = "not run"
	partitionOutdated = "earlier version"
)

// partitionStates lists the states in the order of the legend, each with its CSS class.
func partitionStates() [][2]string {
	return [][2]string{
		{"succeeded", "succeeded"},
		{partitionOutdated, "outdated"},
		{"running", "running"},
		{"pending", "pending"},
		{"stale", "pending"},
		{"failed", "failed"},
		{"missing", "failed"},
		{partitionNotRun, ""},
	}
}

func partitionClass(state string) string {
	for _, known := range partitionStates() {
		if known[0] == state {
			return known[1]
		}
	}
	return ""
}

// partitionStrip holds consecutive partitions, including those that have never run.
type partitionStrip struct {
	view       viewURL
	partitions []*v1.SchedulePartition
	earlier    string                  // the partition before the first; empty if there is none
	latest     string                  // the last partition that has ended; empty if the strip ends with it
	unfinished []*v1.SchedulePartition // the latest that are pending, running or failed, also outside the strip
	omitted    int32                   // further unfinished partitions
}

// partitionStrip returns the strip that ends with the parameter "to", or else with the last partition that has ended.
// If the pipeline has loaded only earlier ones than that strip has, it ends with the last of those.
func (p *Pages) partitionStrip(s *session, x *v1.Schedule, by *plan.Partitioning, view viewURL) (*partitionStrip, error) {
	calendar, err := by.Calendar()
	if err != nil {
		return nil, errs.WrapAs(errs.Corrupt, "read partitions", err)
	}
	at := calendar.Previous(calendar.At(time.Now()))
	latest, before := at.Name, at
	for range stripLength {
		before = calendar.Previous(before)
	}
	to := view.Get("to")
	if to == "" && x.GetLatestPartition() <= before.Name {
		to = x.GetLatestPartition()
	}
	if to != "" {
		if _, at, err = calendar.Span(to); err != nil {
			return nil, errs.E(errs.Invalid, "", "%w", err).WithHint("open %s", view.withParams("to", ""))
		}
	}
	strip := &partitionStrip{view: view}
	if at.Name != latest {
		strip.latest = latest
	}
	for ; at.Name >= calendar.First.Name && len(strip.partitions) < stripLength; at = calendar.Previous(at) {
		strip.partitions = append(strip.partitions, &v1.SchedulePartition{Name: at.Name, State: partitionNotRun})
	}
	slices.Reverse(strip.partitions)
	if at.Name >= calendar.First.Name {
		strip.earlier = at.Name
	}
	if len(strip.partitions) == 0 {
		return strip, nil
	}
	first, last := strip.ends()
	recorded, err := p.schedules.ListPartitions(s.ctx, &v1.ListSchedulePartitionsRequest{Herd: x.GetHerd(), Name: x.GetName(), From: first, To: last})
	if err != nil {
		return nil, err
	}
	strip.add(recorded.GetPartitions())
	unfinished, err := p.schedules.ListPartitions(s.ctx, &v1.ListSchedulePartitionsRequest{Herd: x.GetHerd(), Name: x.GetName(), Unfinished: true, Limit: maxUnfinished})
	strip.unfinished, strip.omitted = unfinished.GetPartitions(), unfinished.GetOmitted()
	return strip, err
}

func (s *partitionStrip) ends() (first, last string) {
	return s.partitions[0].GetName(), s.partitions[len(s.partitions)-1].GetName()
}

func (s *partitionStrip) add(recorded []*v1.SchedulePartition) {
	for _, r := range recorded {
		i, found := slices.BinarySearchFunc(s.partitions, r.GetName(), func(p *v1.SchedulePartition, name string) int { return cmp.Compare(p.GetName(), name) })
		if r.GetOutdated() && r.GetState() == "succeeded" {
			r.State = partitionOutdated
		}
		if found {
			s.partitions[i] = r
		}
	}
}

func (s *partitionStrip) html() g.Node {
	heading := h.H2(g.Text("Partitions"))
	if len(s.partitions) == 0 {
		return h.Section(h.ID("partitions"), heading, h.P(g.Text("No partition has ended yet.")))
	}
	first, last := s.ends()
	return h.Section(h.ID("partitions"), heading,
		h.Div(h.Class("strip"), g.Map(s.partitions, partitionSquare)),
		h.Nav(h.Class("pages"), h.Aria("label", "Partitions"), h.Span(g.Text(first+" to "+last)),
			g.If(s.earlier != "", h.A(h.Href(s.view.withParams("to", s.earlier)), h.Rel("prev"), g.Text("Earlier"))),
			g.If(s.latest != "", textLink(s.view.withParams("to", s.latest), "Latest"))),
		s.legend(), g.If(len(s.unfinished) > 0, s.unfinishedTable()))
}

func partitionSquare(p *v1.SchedulePartition) g.Node {
	label := p.GetName() + ": " + p.GetState()
	attributes := g.Group{h.Class("square " + partitionClass(p.GetState())), h.ID("partition-" + p.GetName()), h.Title(label), h.Aria("label", label)}
	if p.GetRun() == "" {
		return h.Span(h.Role("img"), attributes)
	}
	return h.A(h.Href(runURL(p.GetRun())), attributes)
}

func (s *partitionStrip) legend() g.Node {
	counts := map[string]int{}
	for _, p := range s.partitions {
		counts[p.GetState()]++
	}
	return h.P(h.Class("key quiet"), g.Map(partitionStates(), func(state [2]string) g.Node {
		return g.If(counts[state[0]] > 0, h.Span(h.I(h.Class("square "+state[1])), g.Textf(" %d %s", counts[state[0]], state[0])))
	}))
}

func (s *partitionStrip) unfinishedTable() g.Node {
	return h.Div(h.ID("unfinished"), table([]string{"Partition", "State", "Reason|fill"}, g.Map(s.unfinished, func(p *v1.SchedulePartition) g.Node {
		name := g.Text(p.GetName())
		if p.GetRun() != "" {
			name = h.A(h.Href(runURL(p.GetRun())), name)
		}
		return h.Tr(rowHead(h.Class("nowrap"), name), cell("", stateBadge(p.GetState())), cell("text", g.Text(truncate(p.GetReason(), maxReasonLength))))
	})), g.If(s.omitted > 0, mutedText(formatCount(int64(s.omitted))+" earlier partitions are unfinished too; `runink schedule partitions` lists them.")))
}
