package ui

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/logsearch"
)

func TestLoginRedirectStaysOnSite(t *testing.T) {
	for next, want := range map[string]string{
		"":                               "/ui/",
		"/ui/":                           "/ui/",
		"/ui/?state=failed&before=r1":    "/ui/?state=failed&before=r1",
		"/ui/runs/r1/logs?slice=a%26b":   "/ui/runs/r1/logs?slice=a%26b",
		"/ui/runs/r1#x":                  "/ui/runs/r1",
		"/ui/login?next=/ui/":            "/ui/",
		"/ui/logout":                     "/ui/",
		"/ui/../v1/runs":                 "/ui/",
		"/ui/%2e%2e/v1/runs":             "/ui/",
		"/v1/runs":                       "/ui/",
		"//example.com/ui/":              "/ui/",
		`/\example.com/ui/`:              "/ui/",
		"https://example.com/ui/":        "/ui/",
		"javascript:alert(1)":            "/ui/",
		"/ui/runs/r1\r\nLocation: /else": "/ui/",
	} {
		if got := localPage(next); got != want {
			t.Errorf("%q redirects to %q, want %q", next, got, want)
		}
	}
}

// A graph contains each block once, and places it after the blocks that it reads from. No two boxes overlap, and no
// line runs through a box.
func TestGraph(t *testing.T) {
	rows := []blockRow{
		{Name: "orders", Kind: "source"},
		{Name: "customers", Kind: "source"},
		{Name: "valid", Kind: "step", Reads: []string{"orders"}},
		{Name: "joined", Kind: "step", Operation: "join", Reads: []string{"valid", "customers"}},
		{Name: "all", Kind: "sink", Reads: []string{"joined"}},
		{Name: "some", Kind: "sink", Reads: []string{"orders", "joined"}},
		{Name: "bad", Kind: "dlq", Reads: []string{"orders", "valid", "joined"}},
	}
	g := graphOf(rows)
	if len(g.Boxes) != len(rows) {
		t.Fatalf("%d boxes for %d blocks", len(g.Boxes), len(rows))
	}
	at := map[string]graphBox{}
	for _, b := range g.Boxes {
		for name, o := range at {
			if b.X == o.X && max(b.Y-o.Y, o.Y-b.Y) < boxHeight {
				t.Errorf("%s overlaps %s", b.Name, name)
			}
		}
		if b.X < 0 || b.Y < 0 || b.X+boxWidth > g.Width || b.Y+boxHeight > g.Height {
			t.Errorf("%s at %d, %d is outside of %d, %d", b.Name, b.X, b.Y, g.Width, g.Height)
		}
		at[b.Name] = b
	}
	for _, b := range g.Boxes {
		for _, from := range b.Reads {
			if at[from].X >= b.X {
				t.Errorf("%s is not placed after %s", b.Name, from)
			}
		}
	}
	heads := map[string]bool{}
	for _, l := range g.Lines {
		if l.Head != "" && heads[l.Head] {
			t.Errorf("two lines end at %s", l.Head)
		}
		heads[l.Head] = true
	}
	if !strings.Contains(fmt.Sprint(g.svg()), ">join<") {
		t.Error("the graph does not say that a step is a join")
	}
	passes := regexp.MustCompile(` (\d+) (\d+)l\d+ 0$`)
	passed := 0
	for _, l := range g.Lines {
		if m := passes.FindStringSubmatch(l.Path); m != nil {
			passed++
			x, xerr := strconv.Atoi(m[1])
			y, yerr := strconv.Atoi(m[2])
			for _, b := range g.Boxes {
				if xerr != nil || yerr != nil || b.X == x && y >= b.Y && y <= b.Y+boxHeight {
					t.Errorf("the line %s runs through %s", l.Path, b.Name)
				}
			}
		}
	}
	if passed == 0 {
		t.Error("no line passes through a layer")
	}
	if graphOf(nil) != nil || graphOf(make([]blockRow, maxGraphBlocks+1)) != nil {
		t.Error("a graph was drawn for zero blocks or for too many")
	}
}

// A chain of 30 blocks fits the page, and a dead-letter line is highlighted only if it starts at a block that has
// rejected rows.
func TestGraphOfAChain(t *testing.T) {
	for length := 2; length <= 30; length++ {
		rows, all := []blockRow{{Name: "0", Kind: "source"}}, []string{"0"}
		for i := 1; i < length; i++ {
			all = append(all, strconv.Itoa(i))
			rows = append(rows, blockRow{Name: all[i], Kind: "step", Reads: all[i-1 : i]})
		}
		rows = append(rows, blockRow{Name: "bad", Kind: "dlq", Reads: all})
		for _, rejected := range []int64{0, 1} {
			rows[0].Rejected = rejected
			g, highlighted := graphOf(rows), int64(0)
			for _, l := range g.Lines {
				if l.CarriedRejects {
					highlighted++
				}
			}
			if highlighted != rejected*int64(length) {
				t.Errorf("%d blocks, %d rejected rows: %d line segments are highlighted", length, rejected, highlighted)
			}
			if g.Width > pageWidth {
				t.Errorf("%d blocks need %d pixels", length, g.Width)
			}
			for _, b := range g.Boxes {
				if b.X < 0 || b.Y < 0 || b.X+boxWidth > g.Width || b.Y+boxHeight > g.Height {
					t.Errorf("%s at %d, %d is outside of %d, %d", b.Name, b.X, b.Y, g.Width, g.Height)
				}
			}
		}
	}
}

// Log lines arrive in chunks from several streams. They can be long or numerous, and can contain escape sequences
// and invalid UTF-8.
func TestLogLines(t *testing.T) {
	tl := newTail(nil)
	add := func(slice, stream, data string) {
		tl.add(&v1.RunLogChunk{Slice: slice, Stream: stream, Data: []byte(data)})
	}
	add("a", "stdout", "one\ntw")
	add("b", "stderr", "\x1b[31mred\x1b[0m \xff\n")
	add("a", "stdout", "o\r\n")
	add("a", "stdout", strings.Repeat("x", 2*maxLineBytes))
	add("a", "stdout", "y\nend")
	tl.finish()
	var got []string
	for _, l := range tl.take() {
		got = append(got, fmt.Sprintf("%s %t %.20s", l.Slice, l.Err, l.Text))
	}
	if want := "a false one|b true red \uFFFD|a false two|a false xxxxxxxxxxxxxxxxxxxx|a false end"; strings.Join(got, "|") != want {
		t.Errorf("%q\nwant %q", strings.Join(got, "|"), want)
	}
	for i := range 5*maxLines + 7 {
		add("a", "stdout", fmt.Sprintln(i))
	}
	lines := tl.take()
	if len(lines) != maxLines+1 || !lines[0].Note || !strings.Contains(lines[0].Text, formatCount(4*maxLines+7)) || lines[maxLines].Text != strconv.Itoa(5*maxLines+6) {
		t.Errorf("%d lines, from %q to %q", len(lines), lines[0].Text, lines[len(lines)-1].Text)
	}
}

// TestContrast checks every text colour against its background. WCAG 2.2 level AA requires a contrast ratio of 4.5.
func TestContrast(t *testing.T) {
	css, err := files.ReadFile("static/page.css")
	if err != nil {
		t.Fatal(err)
	}
	themes := regexp.MustCompile(`(?s):root \{(.*?)\}`).FindAllSubmatch(css, -1)
	if len(themes) != 2 {
		t.Fatalf("%d themes, want light and dark", len(themes))
	}
	for _, theme := range themes {
		colours := map[string]float64{}
		for _, m := range regexp.MustCompile(`--([a-z-]+): #([0-9a-f]+)`).FindAllSubmatch(theme[1], -1) {
			colours[string(m[1])] = luminance(t, string(m[2]))
		}
		pairs := [][2]string{
			{"text", "page"},
			{"text", "raised"},
			{"quiet", "page"},
			{"quiet", "raised"},
			{"link", "page"},
			{"link", "raised"},
			{"on-link", "link"},
			{"bad", "page"},
			{"bad", "raised"},
		}
		for _, state := range []string{"good", "bad", "busy", "wait", "none"} {
			pairs = append(pairs, [2]string{state, state + "-back"}, [2]string{"text", state + "-back"})
		}
		for _, p := range pairs {
			a, b := colours[p[0]], colours[p[1]]
			if ratio := (max(a, b) + 0.05) / (min(a, b) + 0.05); ratio < 4.5 {
				t.Errorf("%s on %s has a contrast of %.1f, want at least 4.5", p[0], p[1], ratio)
			}
		}
	}
}

// luminance returns the relative luminance of a colour, as defined by WCAG 2.2.
func luminance(t *testing.T, hex string) float64 {
	t.Helper()
	if len(hex) == 3 {
		hex = string([]byte{hex[0], hex[0], hex[1], hex[1], hex[2], hex[2]})
	}
	n, err := strconv.ParseUint(hex, 16, 24)
	if err != nil {
		t.Fatal(err)
	}
	sum := 0.0
	for i, weight := range []float64{0.0722, 0.7152, 0.2126} { // blue, green, red
		c := float64(n>>(8*i)&0xff) / 255
		if c <= 0.04045 {
			c /= 12.92
		} else {
			c = math.Pow((c+0.055)/1.055, 2.4)
		}
		sum += weight * c
	}
	return sum
}

// A search also covers lines that are too old or too long to be displayed otherwise.
func TestLogSearch(t *testing.T) {
	find, err := logsearch.Compile("<B>", false)
	if err != nil {
		t.Fatal(err)
	}
	tl := newTail(find)
	tl.add(&v1.RunLogChunk{Slice: "a", Epoch: 2, Data: []byte("x<b>y\n" + strings.Repeat("other\n", 3*maxLines) + strings.Repeat("x", 2*maxLineBytes) + "<b>\n")})
	if lines := tl.take(); len(lines) != 2 || fmt.Sprint(tl.html(lines[0])) != "<div><b>a#2</b> x<mark>&lt;b&gt;</mark>y</div>" {
		t.Errorf("%.300v", lines)
	}
}
