package ui

import (
	"fmt"
	"slices"
	"strings"
)

// mostDrawn is how many blocks a graph has at most. More are easier to find in the table, which has all of them.
const mostDrawn = 60

// Sizes of the drawing in pixels.
const (
	boxWidth, boxHeight = 168, 82
	boxGap              = 20 // between the spots of a layer
	lineBreadth         = 8  // of a line that passes a layer
	layerGap            = 28
	margin              = 4
	pageWidth           = 1156 // what page.css leaves for the drawing in a window of 1,280 pixels
)

// graph is a pipeline as a page draws it: boxes in layers, from the sources to the sinks. The layers follow each other from
// the left, or from the top if they are too many for the page.
type graph struct {
	Width, Height int
	Boxes         []graphBox
	Lines         []graphLine
	Text          string // for those who do not see it
}

type graphBox struct {
	X, Y int
	blockRow
}

type graphLine struct {
	Path     string // as SVG has it
	Head     string // of its arrow; "" where it goes on
	Rejected bool   // it leads to dead letters
	Taken    bool   // and rows were rejected along it
}

// spot is a place in a layer: of a block, or of a line that passes the layer.
type spot struct {
	block      int // -1: of a line
	layer      int
	from, to   []*spot // in the layers before and behind
	at, order  float64 // of its middle, within the layer
	breadth    float64 // the room that it takes there
	deadLetter bool
	rejects    bool // its block, or the block that its line comes from, has rejected rows
}

// graphOf draws blocks, of which each reads only from those before it; nil if there is nothing to draw.
func graphOf(blocks []blockRow) *graph {
	if len(blocks) == 0 || len(blocks) > mostDrawn {
		return nil
	}
	g := draw(blocks, false)
	if g.Width > pageWidth {
		if down := draw(blocks, true); down.Width < g.Width {
			return down
		}
	}
	return g
}

func draw(blocks []blockRow, down bool) *graph {
	// Positions are along the flow of the rows and across it, and xy turns them into the page's.
	xy := func(along, across int) (x, y int) {
		if down {
			return across, along
		}
		return along, across
	}
	point := func(along, across int) string {
		x, y := xy(along, across)
		return fmt.Sprint(x, y)
	}
	length, breadth := xy(boxWidth, boxHeight)
	layers := layersOf(blocks, float64(breadth))
	arrange(layers)
	g := &graph{Text: graphText(blocks)}
	first, last := layers[0][0].at, 0.0
	for _, l := range layers {
		first = min(first, l[0].at-l[0].breadth/2)
	}
	along := func(s *spot) int { return margin + s.layer*(length+layerGap) }
	across := func(s *spot) int { return margin + int(s.at-first) }
	for _, l := range layers {
		for _, s := range l {
			last = max(last, s.at-first+s.breadth/2)
			if s.block >= 0 {
				x, y := xy(along(s), across(s)-breadth/2)
				g.Boxes = append(g.Boxes, graphBox{x, y, blocks[s.block]})
			}
			for _, to := range s.to {
				end, middle := along(to), along(to)-layerGap/2
				line := graphLine{
					Rejected: to.deadLetter, Taken: to.deadLetter && s.rejects,
					Path: "M" + point(along(s)+length, across(s)) + "C" + point(middle, across(s)) + " " + point(middle, across(to)) + " " + point(end, across(to)),
				}
				if to.block < 0 {
					line.Path += "l" + point(length, 0)
				} else {
					line.Head = "M" + point(end-7, across(to)-4) + "l" + point(7, 4) + "l" + point(-7, 4)
				}
				g.Lines = append(g.Lines, line)
			}
		}
	}
	g.Width, g.Height = xy(2*margin+len(layers)*(length+layerGap)-layerGap, 2*margin+int(last))
	return g
}

// layersOf puts each block behind all that it reads from. A line that passes layers has a spot in each, so that it does
// not run through boxes; lines of the same rows share them.
func layersOf(blocks []blockRow, boxBreadth float64) [][]*spot {
	var layers [][]*spot
	add := func(s *spot) *spot {
		for len(layers) <= s.layer {
			layers = append(layers, nil)
		}
		layers[s.layer] = append(layers[s.layer], s)
		return s
	}
	type passing struct {
		from       *spot
		layer      int
		deadLetter bool
	}
	lines := map[passing]*spot{}
	byName := map[string]*spot{}
	for i, b := range blocks {
		s := &spot{block: i, breadth: boxBreadth, deadLetter: b.Kind == "dlq", rejects: b.Rejected > 0}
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
				key := passing{from, last.layer + 1, s.deadLetter}
				next := lines[key]
				if next == nil {
					next = add(&spot{block: -1, layer: key.layer, breadth: lineBreadth, deadLetter: s.deadLetter, rejects: from.rejects})
					join(last, next)
					lines[key] = next
				}
				last = next
			}
			join(last, s)
		}
	}
	return layers
}

func join(a, b *spot) { a.to, b.from = append(a.to, b), append(b.from, a) }

// sweeps is how often the layers are arranged, by turns by the layers before and behind. More change little.
const sweeps = 6

// arrange orders the spots of each layer so that few lines cross, and then moves them close to what they are joined to.
// Both go by the mean of the neighbours (Sugiyama, Tagawa and Toda 1981).
func arrange(layers [][]*spot) {
	for _, l := range layers {
		for i, s := range l {
			s.order = float64(i)
		}
	}
	each := func(do func(l []*spot, near func(*spot) []*spot)) {
		for n := range sweeps {
			if n%2 == 0 {
				for _, l := range layers {
					do(l, func(s *spot) []*spot { return s.from })
				}
				continue
			}
			for _, l := range slices.Backward(layers) {
				do(l, func(s *spot) []*spot { return s.to })
			}
		}
	}
	each(func(l []*spot, near func(*spot) []*spot) {
		want := map[*spot]float64{}
		for _, s := range l {
			want[s] = mean(near(s), s.order, func(o *spot) float64 { return o.order })
		}
		slices.SortStableFunc(l, func(a, b *spot) int {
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
		place(l, func(*spot) float64 { return 0 })
	}
	each(func(l []*spot, near func(*spot) []*spot) {
		place(l, func(s *spot) float64 { return mean(near(s), s.at, func(o *spot) float64 { return o.at }) })
	})
}

func mean(of []*spot, none float64, value func(*spot) float64) float64 {
	if len(of) == 0 {
		return none
	}
	sum := 0.0
	for _, s := range of {
		sum += value(s)
	}
	return sum / float64(len(of))
}

// place gives the spots of a layer the positions that are closest to those they want, by least squares, where none
// overlap. Without the room that they take that is an isotonic regression: neighbours in the wrong order share their mean.
func place(l []*spot, want func(*spot) float64) {
	type group struct {
		sum float64
		n   int
	}
	var groups []group
	room := make([]float64, len(l)) // from the first spot's middle
	for i, s := range l {
		if i > 0 {
			room[i] = room[i-1] + l[i-1].breadth/2 + boxGap + s.breadth/2
		}
		g := group{want(s) - room[i], 1}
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
			l[i].at = g.sum/float64(g.n) + room[i]
			i++
		}
	}
}

// graphText says what reads from what. The numbers are in the table.
func graphText(blocks []blockRow) string {
	var out []string
	for _, b := range blocks {
		if len(b.Reads) > 0 {
			out = append(out, b.Name+" reads from "+strings.Join(b.Reads, " and "))
		}
	}
	return "Graph of the pipeline: " + strings.Join(out, "; ") + ". The table has the numbers."
}
