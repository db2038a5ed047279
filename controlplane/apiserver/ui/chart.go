package ui

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/runink/runink/internal/units"
)

// chart shows a value over time, on a scale that starts at zero. Times are in Unix seconds.
type chart struct {
	title    string
	format   func(float64) string
	from, to int64
	points   []chartPoint // in time order; must not be empty
	maxGap   int64        // points that are further apart are not connected; 0 connects all points
}

// chartPoint is a value and its limit, which is 0 if there is none.
type chartPoint struct {
	time         int64
	value, limit float64
}

// The size of a chart's coordinate system. page.css stretches it to fit the page.
const chartWidth, chartHeight = 999, 99

func (c chart) html() g.Node {
	var peak, limit float64
	for _, p := range c.points {
		peak, limit = max(peak, p.value), max(limit, p.limit)
	}
	top := cmp.Or(max(peak, limit), 1)
	line, area := c.paths(func(p chartPoint) float64 { return p.value / top })
	limitLine, _ := c.paths(func(p chartPoint) float64 { return p.limit / top })
	summary := "last " + c.format(c.points[len(c.points)-1].value) + ", peak " + c.format(peak)
	return h.Figure(h.Class("chart"), h.FigCaption(h.Strong(g.Text(c.title))),
		h.Div(h.Class("axis"), h.Span(g.Text("0 to "+c.format(top))), h.Span(g.Text(summary))),
		h.SVG(h.Role("img"), h.Aria("label", c.title+": "+summary), g.Attr("viewBox", fmt.Sprint(0, 0, chartWidth, chartHeight)), g.Attr("preserveAspectRatio", "none"),
			g.El("path", h.Class("area"), g.Attr("d", area)), g.If(limit > 0, g.El("path", h.Class("limit"), g.Attr("d", limitLine))), g.El("path", g.Attr("d", line))),
		h.Div(h.Class("axis"), unixTime(c.from), unixTime(c.to)))
}

// paths returns the SVG path data of a line and of the area below it. height returns a fraction of the chart's height.
func (c chart) paths(height func(chartPoint) float64) (line, area string) {
	x := func(p chartPoint) int64 { return chartWidth * max(p.time-c.from, 0) / max(c.to-c.from, 1) }
	var segment strings.Builder
	first := 0
	for i, p := range c.points {
		fmt.Fprintf(&segment, "%d %.0f ", x(p), chartHeight*(1-height(p)))
		if i == len(c.points)-1 || c.maxGap > 0 && c.points[i+1].time-p.time > c.maxGap {
			line += "M" + segment.String() + "h0" // h0 makes a single point visible
			area += fmt.Sprintf("M%sV%dH%dz", &segment, chartHeight, x(c.points[first]))
			first = i + 1
			segment.Reset()
		}
	}
	return line, area
}

func unixTime(seconds int64) g.Node { return timestamp(&timestamppb.Timestamp{Seconds: seconds}) }

// formatAmount formats a count that can be fractional, such as a number of CPUs.
func formatAmount(n float64) string {
	if n >= 100 {
		return formatCount(int64(math.Round(n)))
	}
	return strconv.FormatFloat(math.Round(100*n)/100, 'f', -1, 64)
}

func formatBytes(n float64) string { return units.HumanSize(int64(n)) }

// meter renders a part of a total, as text and as a bar.
func meter(part, total float64, format func(float64) string) g.Node {
	if total == 0 {
		return orDash("")
	}
	percent, class := 100*part/total, "running"
	if part == 0 {
		class = "empty"
	}
	return h.Div(h.Class("meter"), g.Text(format(part)+" of "+format(total)), span(class, fmt.Sprintf("%.0f %%", percent), 0, percent))
}
