package ui

import (
	"fmt"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/units"
)

// scaling renders the stages of a resized run, and the work of its slices.
func (v *runView) scaling() g.Node {
	s := v.GetScaling()
	return g.Group{
		h.Section(h.ID("stages"), h.H2(g.Text("Stages")), mutedText("This run was "+overview.Scaling(s)+"."), g.Iff(len(s.Stages) > 0, v.stages)),
		g.Iff(len(s.Slices) > 0, v.work),
	}
}

func (v *runView) stages() g.Node {
	stages := v.GetScaling().Stages
	// Reports have no timestamp, so a stage in progress is drawn up to a point beyond all that is known.
	first, last := stages[0].StartMillis, int64(0)
	for _, s := range stages {
		first, last = min(first, s.StartMillis), max(last, s.EndMillis, s.StartMillis+s.MaxTaskMicros/1000)
	}
	if stages[len(stages)-1].EndMillis == 0 {
		last += (last - first) / 10
	}
	percent := func(millis int64) float64 { return 100 * float64(millis-first) / float64(max(last-first, 1)) }
	columns := []string{"Stage", "Timeline|wide fill", "Time|number", "Tasks|number", "Skew|number wide", "Shuffled|number wide", "Spilled|number wide", "Retries|number"}
	return table(columns, g.Map(stages, func(s *v1.Stage) g.Node {
		class, end := "succeeded", percent(s.EndMillis)
		if s.EndMillis == 0 && v.Finished {
			class, end = "failed", 100
		} else if s.EndMillis == 0 {
			class, end = "running", 100
		}
		started := "started after " + overview.Duration(time.Duration(s.StartMillis)*time.Millisecond)
		return h.Tr(
			h.Th(h.Scope("row"), h.Class("stage"), g.Textf("%d. %s", s.Number, s.Name), g.If(s.Choice != "", subtext(s.Choice))),
			cell("wide", span(class, started, percent(s.StartMillis), end)), cell("number", orDash(overview.StageTime(s))),
			cell("number", g.Text(formatCount(int64(s.Done))+" of "+formatCount(int64(s.Tasks))), g.If(s.Running > 0, detail("%d running", s.Running)),
				g.If(s.Adopted > 0, detail("%d adopted", s.Adopted))),
			cell("number wide", orDash(overview.Skew(s))),
			cell("number wide", sizeOrDash(s.ShuffledBytes), g.If(s.RemoteBytes > 0, detail("read %s remotely", units.HumanSize(s.RemoteBytes)))),
			cell("number wide", sizeOrDash(s.SpilledBytes)),
			cell(alertClass("number", s.Retries > 0), g.Text(formatCount(int64(s.Retries))), g.If(s.Speculative > 0, detail("%d speculative", s.Speculative))),
		)
	}))
}

func (v *runView) work() g.Node {
	all := v.GetScaling().Slices
	var rows g.Group
	for i, share := range overview.Shares(all) {
		s, text := all[i], fmt.Sprintf("%.0f %%", share)
		repeated := ""
		if s.RepeatedMicros > 0 {
			repeated = overview.Busy(s.RepeatedMicros)
		}
		rows = append(rows, h.Tr(h.Th(h.Scope("row"), h.Class("stage"), g.Text(s.Slice)), number(int64(s.Tasks)), cell("number", g.Text(overview.Busy(s.BusyMicros))),
			cell("number wide", orDash(repeated)), cell("number", g.Text(text)), cell("wide", span("running", text, 0, share))))
	}
	return section("work", "Work by slice", []string{"Slice", "Tasks|number", "Time|number", "On retries|number wide", "Share|number", "Share of the time|wide fill"}, rows)
}

// span draws a horizontal bar between two percentages of the available width.
func span(class, label string, from, to float64) g.Node {
	const minWidth = 0.5
	return h.SVG(h.Class("bars span"), h.Role("img"), h.Aria("label", label), h.Width("100%"), h.Height("12"), g.El("title", g.Text(label)),
		g.El("rect", h.Class(class), g.Attr("x", fmt.Sprintf("%.1f%%", min(from, 100-minWidth))), h.Width(fmt.Sprintf("%.1f%%", max(to-from, minWidth))), h.Height("12")))
}

// detail renders a second, smaller line in a cell.
func detail(format string, args ...any) g.Node {
	return h.Div(h.Class("subtext"), g.Textf(format, args...))
}

func sizeOrDash(bytes int64) g.Node {
	if bytes == 0 {
		return orDash("")
	}
	return g.Text(units.HumanSize(bytes))
}
