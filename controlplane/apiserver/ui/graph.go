package ui

import (
	"fmt"
	"slices"
	"strings"
)

// maxGraphBlocks is the size of the largest pipeline that is drawn. In a larger pipeline, blocks are easier to find
// in the table, which lists all of them.
const maxGraphBlocks = 60

// Dimensions of the drawing, in pixels.
const (
	boxWidth, boxHeight = 168, 82
	boxGap              = 20 // between the vertices of a layer
	lineBreadth         = 8  // the space for a line that passes through a layer
	layerGap            = 28
	margin              = 4
	pageWidth           = 1156 // the width that page.css leaves for the drawing in a 1,280-pixel window
)

// graph is the layout of a pipeline: boxes arranged in layers, from the sources to the sinks. The layers run from
// left to right, or from top to bottom if they do not fit the width of the page.
type graph struct {
	Width, Height int
	Boxes         []graphBox
	Lines         []graphLine
	Text          string // alternative text for screen readers
}

type graphBox struct {
	X, Y int
	blockRow
}

type graphLine struct {
	Path           string // SVG path data
	Head           string // SVG path data of the arrowhead; empty if the line continues into the next layer
	Rejected       bool   // the line leads to a dead-letter output
	CarriedRejects bool   // rejected rows were actually sent along the line
}

// vertex is a position in a layer. It represents either a block or a line that passes through the layer.
type vertex struct {
	block           int // index of the block, or -1 for a line
	layer           int
	from, to        []*vertex // neighbours in the previous and the next layer
	position, order float64   // the position of the vertex's centre, and its rank, within the layer
	breadth         float64   // the space that the vertex occupies in the layer
	deadLetter      bool
	rejects         bool // true if the vertex's block has rejected rows; for a line, this refers to the block at which the line starts
}

// graphOf lays out blocks, which must be in topological order. It returns nil if there are no blocks or too many to
// draw.
func graphOf(blocks []blockRow) *graph {
	if len(blocks) == 0 || len(blocks) > maxGraphBlocks {
		return nil
	}
	g := draw(blocks, false)
	if g.Width > pageWidth {
		if verticalGraph := draw(blocks, true); verticalGraph.Width < g.Width {
			return verticalGraph
		}
	}
	return g
}

func draw(blocks []blockRow, vertical bool) *graph {
	// Positions are measured along and across the direction of data flow. xy converts them to page coordinates.
	xy := func(along, across int) (x, y int) {
		if vertical {
			return across, along
		}
		return along, across
	}
	point := func(along, across int) string {
		x, y := xy(along, across)
		return fmt.Sprint(x, y)
	}
	length, breadth := xy(boxWidth, boxHeight)
	layers := assignLayers(blocks, float64(breadth))
	arrange(layers)
	g := &graph{Text: graphText(blocks)}
	first, last := layers[0][0].position, 0.0
	for _, l := range layers {
		first = min(first, l[0].position-l[0].breadth/2)
	}
	along := func(s *vertex) int { return margin + s.layer*(length+layerGap) }
	across := func(s *vertex) int { return margin + int(s.position-first) }
	for _, l := range layers {
		for _, s := range l {
			last = max(last, s.position-first+s.breadth/2)
			if s.block >= 0 {
				x, y := xy(along(s), across(s)-breadth/2)
				g.Boxes = append(g.Boxes, graphBox{x, y, blocks[s.block]})
			}
			for _, to := range s.to {
				end, middle := along(to), along(to)-layerGap/2
				arrival := across(to) + to.inputOffset(s)
				line := graphLine{
					Rejected: to.deadLetter, CarriedRejects: to.deadLetter && s.rejects,
					Path: "M" + point(along(s)+length, across(s)) + "C" + point(middle, across(s)) + " " + point(middle, arrival) + " " + point(end, arrival),
				}
				if to.block < 0 {
					line.Path += "l" + point(length, 0)
				} else {
					line.Head = "M" + point(end-7, arrival-4) + "l" + point(7, 4) + "l" + point(-7, 4)
				}
				g.Lines = append(g.Lines, line)
			}
		}
	}
	g.Width, g.Height = xy(2*margin+len(layers)*(length+layerGap)-layerGap, 2*margin+int(last))
	return g
}

// inputOffset returns how far from the centre of s the line from an input arrives. Each input has its own point, in
// the order of the inputs' positions, so that the lines neither merge nor cross.
func (s *vertex) inputOffset(input *vertex) int {
	const maxSpacing = 20
	rank := 0
	for _, other := range s.from {
		if other.position < input.position {
			rank++
		}
	}
	spacing := min(maxSpacing, int(s.breadth)/len(s.from))
	return (2*rank + 1 - len(s.from)) * spacing / 2
}

// assignLayers puts each block in a later layer than all the blocks that it reads from. A line that skips layers
// gets a vertex in each skipped layer, so that it does not run through boxes. Lines that carry the same rows share
// those vertices.
func assignLayers(blocks []blockRow, boxBreadth float64) [][]*vertex {
	var layers [][]*vertex
	add := func(s *vertex) *vertex {
		for len(layers) <= s.layer {
			layers = append(layers, nil)
		}
		layers[s.layer] = append(layers[s.layer], s)
		return s
	}
	type lineKey struct {
		from       *vertex
		layer      int
		deadLetter bool
	}
	lines := map[lineKey]*vertex{}
	byName := map[string]*vertex{}
	for i, b := range blocks {
		s := &vertex{block: i, breadth: boxBreadth, deadLetter: b.Kind == "dlq", rejects: b.Rejected > 0}
		for _, name := range b.Reads {
			if from := byName[name]; from != nil {
				s.layer = max(s.layer, from.layer+1)
			}
		}
		byName[b.Name] = add(s)
		for _, name := range b.Reads {
			last := byName[name]
			if last == nil || last == s {
				continue
			}
			for from := last; last.layer < s.layer-1; {
				key := lineKey{from, last.layer + 1, s.deadLetter}
				next := lines[key]
				if next == nil {
					next = add(&vertex{block: -1, layer: key.layer, breadth: lineBreadth, deadLetter: s.deadLetter, rejects: from.rejects})
					connect(last, next)
					lines[key] = next
				}
				last = next
			}
			connect(last, s)
		}
	}
	return layers
}

func connect(a, b *vertex) { a.to, b.from = append(a.to, b), append(b.from, a) }

// sweeps is the number of passes over the layers, which alternate between forward and backward. More passes change
// little.
const sweeps = 6

// arrange orders the vertices of each layer to reduce line crossings, and then moves each vertex close to its
// neighbours. Both steps use the barycentre heuristic (Sugiyama, Tagawa and Toda 1981).
func arrange(layers [][]*vertex) {
	for _, l := range layers {
		for i, s := range l {
			s.order = float64(i)
		}
	}
	forEachSweep := func(visit func(l []*vertex, neighbours func(*vertex) []*vertex)) {
		for n := range sweeps {
			if n%2 == 0 {
				for _, l := range layers {
					visit(l, func(s *vertex) []*vertex { return s.from })
				}
				continue
			}
			for _, l := range slices.Backward(layers) {
				visit(l, func(s *vertex) []*vertex { return s.to })
			}
		}
	}
	forEachSweep(func(l []*vertex, neighbours func(*vertex) []*vertex) {
		want := map[*vertex]float64{}
		for _, s := range l {
			want[s] = mean(neighbours(s), s.order, func(o *vertex) float64 { return o.order })
		}
		slices.SortStableFunc(l, func(a, b *vertex) int {
			switch {
			case want[a] < want[b]:
				return -1
			case want[a] > want[b]:
				return 1
			}
			return 0
		})
		for i, s := range l {
			s.order = float64(i)
		}
	})
	for _, l := range layers {
		place(l, func(*vertex) float64 { return 0 })
	}
	forEachSweep(func(l []*vertex, neighbours func(*vertex) []*vertex) {
		place(l, func(s *vertex) float64 {
			return mean(neighbours(s), s.position, func(o *vertex) float64 { return o.position })
		})
	})
}

func mean(vertices []*vertex, fallback float64, value func(*vertex) float64) float64 {
	if len(vertices) == 0 {
		return fallback
	}
	sum := 0.0
	for _, s := range vertices {
		sum += value(s)
	}
	return sum / float64(len(vertices))
}

// place positions the vertices of a layer so that they do not overlap and are as close as possible, by least
// squares, to their preferred positions. Once the space that the vertices occupy is subtracted, this is an isotonic
// regression: adjacent vertices that are out of order are pooled at their mean.
func place(l []*vertex, want func(*vertex) float64) {
	type group struct {
		sum float64
		n   int
	}
	var groups []group
	offset := make([]float64, len(l)) // minimum distance from the centre of the first vertex
	for i, s := range l {
		if i > 0 {
			offset[i] = offset[i-1] + l[i-1].breadth/2 + boxGap + s.breadth/2
		}
		g := group{want(s) - offset[i], 1}
		for len(groups) > 0 {
			last := groups[len(groups)-1]
			if last.sum/float64(last.n) <= g.sum/float64(g.n) {
				break
			}
			g = group{g.sum + last.sum, g.n + last.n}
			groups = groups[:len(groups)-1]
		}
		groups = append(groups, g)
	}
	i := 0
	for _, g := range groups {
		for range g.n {
			l[i].position = g.sum/float64(g.n) + offset[i]
			i++
		}
	}
}

// graphText describes the graph's edges in words. The row counts are in the table.
func graphText(blocks []blockRow) string {
	var out []string
	for _, b := range blocks {
		if len(b.Reads) > 0 {
			out = append(out, b.Name+" reads from "+strings.Join(b.Reads, " and "))
		}
	}
	return "Graph of the pipeline: " + strings.Join(out, "; ") + ". The row counts are in the table."
}
