package ui

import (
	"fmt"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/units"
)

// stream renders the progress of a streaming run. The graph precedes the tables, so that it is on the first screen.
func (v *runView) stream() g.Node {
	s := v.GetStream()
	history := func(value func(*v1.StreamPoint) float64, text func(float64) string) g.Node {
		values := slicesx.Map(s.GetHistory(), value)
		return sparkline(values, text)
	}
	return g.Group{
		h.Section(h.ID("stream"), h.H2(g.Text("Stream")),
			h.Dl(h.Class("facts"),
				fact("Lag", g.Text(formatCount(s.GetLag())),
					history(func(p *v1.StreamPoint) float64 { return float64(p.Lag) }, func(n float64) string { return formatCount(int64(n)) })),
				fact(fmt.Sprint("Checkpoint ", s.GetCheckpoint()), timestamp(s.GetCommitted()),
					history((*v1.StreamPoint).GetCheckpointAgeSeconds, func(n float64) string { return fmt.Sprintf("%.0f s old", n) })),
				fact("State", g.Text(units.HumanSize(s.GetStateBytes())),
					history(func(p *v1.StreamPoint) float64 { return float64(p.StateBytes) }, func(n float64) string { return units.HumanSize(int64(n)) })),
				g.If(len(s.GetHistory()) > 0, fact("Backpressure", g.Textf("%d %% of the time", backpressurePercent(s.GetHistory())))),
				fact("Rows waiting for sinks", g.Text(formatCount(s.GetUnpublishedRows())))),
			g.If(len(s.GetFindings()) > 0, h.Ul(g.Map(s.GetFindings(), func(f string) g.Node { return h.Li(g.Text(f)) })))),
		g.Iff(v.Graph != nil, v.pipeline),
		backpressure(s),
		g.If(len(s.GetSources()) > 0, section("sources", "Streaming sources", []string{"Source", "Lag|number", "Splits|number wide", "Slowest split", "Its time|fill"},
			g.Map(s.GetSources(), func(x *v1.StreamSource) g.Node {
				return h.Tr(rowHead(g.Text(x.Block)), number(x.Lag), cell("number wide", g.Text(formatCount(int64(x.Splits)))), cell("text", orDash(x.Slowest)), cell("", timestamp(x.SlowestTime)))
			}))),
		g.If(len(s.GetSteps()) > 0, section("state", "Stateful steps", []string{"Step", "Keys|number", "Size|number wide", "Watermark", "Next window ends|wide fill"},
			g.Map(s.GetSteps(), func(x *v1.StreamStep) g.Node {
				return h.Tr(rowHead(g.Text(x.Block)), number(x.Keys), cell("number wide", g.Text(units.HumanSize(x.Bytes))), cell("", timestamp(x.Watermark)), cell("wide", timestamp(x.Due)))
			}))),
		g.If(len(s.GetCheckpoints()) > 0, checkpointHistory(s.GetCheckpoints())),
	}
}

func backpressurePercent(history []*v1.StreamPoint) int {
	samples := 0
	for _, p := range history {
		if p.Backpressure {
			samples++
		}
	}
	return 100 * samples / max(len(history), 1)
}

// backpressure renders what can hold a stream back, from its sources to its sinks.
func backpressure(s *v1.StreamStatus) g.Node {
	var rows g.Group
	add := func(kind, name string, state g.Node, load string) {
		rows = append(rows, h.Tr(rowHead(g.Text(name)), cell("wide", g.Text(kind)), cell("", state), cell("text", g.Text(load))))
	}
	for _, x := range s.GetSources() {
		state := badge("reading", "succeeded")
		if x.Problem != "" {
			state = badge("unavailable", "failed")
		} else if x.Paused {
			state = badge("paused", "pending")
		}
		add("source", x.Block, state, "lag of "+formatCount(x.Lag))
	}
	for _, x := range s.GetSlices() {
		const saturated = 0.8
		state := badge("ok", "succeeded")
		if x.Busy >= saturated {
			state = badge("saturated", "pending")
		}
		add("slice", x.Name, state, fmt.Sprintf("%.0f %% busy", 100*x.Busy))
	}
	for _, x := range s.GetSinks() {
		state := badge("ok", "succeeded")
		if x.Queued >= x.MaxQueued {
			state = badge("full", "failed")
		} else if x.Queued > 1 {
			state = badge("behind", "pending")
		}
		add("sink", x.Block, state, fmt.Sprintf("%s waiting, queue at %d of %d", rowCount(x.UnpublishedRows), x.Queued, x.MaxQueued))
	}
	return g.If(len(rows) > 0, section("backpressure", "Backpressure", []string{"Name", "Kind|wide", "State", "Load|fill"}, rows))
}

func checkpointHistory(all []*v1.StreamCheckpoint) g.Node {
	millis := func(seconds float64) g.Node { return g.Text(formatCount(int64(1000*seconds)) + " ms") }
	columns := []string{"Number", "Committed|wide fill", "Duration|number", "Storing|number wide", "Rows read|number", "Rows written|number wide", "State|number wide"}
	return section("checkpoints", "Checkpoints", columns, g.Map(all, func(c *v1.StreamCheckpoint) g.Node {
		return h.Tr(rowHead(g.Textf("%d", c.Number)), cell("wide", timestamp(c.Committed)), cell("number", millis(c.Seconds)), cell("number wide", millis(c.StoreSeconds)),
			number(c.RowsRead), cell("number wide", g.Text(formatCount(c.RowsWritten))), cell("number wide", g.Text(units.HumanSize(c.StateBytes))))
	}))
}

// sparkline draws values over time on a scale from zero to their maximum, and labels the chart with that maximum.
func sparkline(values []float64, text func(float64) string) g.Node {
	const width, height = 160, 32
	if len(values) < 2 {
		return nil
	}
	peak := slices.Max(values)
	var points strings.Builder
	for i, value := range values {
		fmt.Fprintf(&points, "%.1f,%.1f ", float64(i*width)/float64(len(values)-1), height-1-(height-2)*value/max(peak, 1))
	}
	label := "recent peak: " + text(peak)
	return g.Group{
		h.SVG(h.Class("spark"), h.Role("img"), h.Aria("label", label), h.Width(fmt.Sprint(width)), h.Height(fmt.Sprint(height)), g.El("polyline", g.Attr("points", points.String()))),
		h.Span(h.Class("quiet"), h.Aria("hidden", "true"), g.Text(label)),
	}
}
