package ui

import (
	"fmt"
	"strconv"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// drawing renders the graph as SVG. box renders the content of a box, with the origin at its top left corner.
func (d *graph) drawing(role, label string, box func(graphBox) g.Node) g.Node {
	return h.SVG(
		h.Class("graph"), h.Role(role), h.Aria("label", label), h.Width(strconv.Itoa(d.Width)), h.Height(strconv.Itoa(d.Height)),
		g.Attr("viewBox", fmt.Sprintf("0 0 %d %d", d.Width, d.Height)),
		g.Map(d.Lines, func(l graphLine) g.Node {
			return g.Group{
				g.El("path", g.If(l.Rejected, h.Class(alertClass("letters", l.CarriedRejects))), g.Attr("d", l.Path)),
				g.If(l.Head != "", g.El("path", g.Attr("d", l.Head))),
			}
		}),
		g.Map(d.Boxes, func(b graphBox) g.Node {
			return g.El("g", g.Attr("transform", fmt.Sprintf("translate(%d %d)", b.X, b.Y)), box(b))
		}),
	)
}

func boxFrame() g.Node {
	return g.El("rect", g.Attr("x", "1"), g.Attr("y", "1"), h.Width(strconv.Itoa(boxWidth-2)), h.Height(strconv.Itoa(boxHeight-2)), g.Attr("rx", "6"))
}

func svgText(class string, x, y int, s string) g.Node {
	return g.El("text", g.If(class != "", h.Class(class)), g.Attr("x", strconv.Itoa(x)), g.Attr("y", strconv.Itoa(y)), g.Text(s))
}
