package forward

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// totalLetters lists the fields of sinfo that count or list the nodes of a row.
const totalLetters = "ACDFN"

// totals adds up the rows of sinfo that differ only in such fields, as one system would. Both systems print these
// fields between marks and without their widths.
type totals struct {
	fields      []totalField
	compareText func(a, b string) int
}

type totalField struct {
	letter     byte
	width      int // 0 for the width of the value
	alignRight bool
}

// takeOverTotals marks the fields in the format of sinfo. It returns nil if the rows are not added up.
func (v *Invocation) takeOverTotals(r *route) *totals {
	format := v.line.Text("format")
	if format == "" || strings.EqualFold(format, "%all") || slices.ContainsFunc([]string{"Format", "Node", "json", "reservation"}, v.line.Has) || v.namesOtherClusters() {
		return nil
	}
	t := &totals{compareText: v.Queries.Compare}
	option := "--format="
	for {
		before, after, found := strings.Cut(format, "%")
		option += before
		if !found {
			break
		}
		size, alignRight := strings.CutPrefix(after, ".")
		digits, rest := cmdline.CutNumber(size)
		width, err := strconv.Atoi("0" + digits)
		if err != nil || rest == "" {
			return nil // The listing reports the malformed format.
		}
		format = rest[1:]
		if !strings.Contains(totalLetters, rest[:1]) {
			option += "%" + strings.TrimSuffix(after, format)
			continue
		}
		t.fields = append(t.fields, totalField{letter: rest[0], width: width, alignRight: alignRight})
		option += mark + "%" + rest[:1] + mark
	}
	r.runink, r.slurm = v.withOption(r.runink, option), v.withOption(r.slurm, option)
	return t
}

// combine moves each row of b into the row of a that has the same other values, and then removes the marks.
func (t *totals) combine(a, b *table) {
	rowOf := map[string]int{}
	for i, row := range slices.Backward(a.rows) {
		rowOf[otherValues(row)] = i
	}
	b.rows = slices.DeleteFunc(b.rows, func(row string) bool {
		i, found := rowOf[otherValues(row)]
		if found {
			a.rows[i], found = t.add(a.rows[i], row)
		}
		return found
	})
	for _, x := range []*table{a, b} {
		x.titles = t.render(x.titles)
		for _, lines := range [][]string{x.header, x.rows} {
			for i, line := range lines {
				lines[i] = t.render(line)
			}
		}
	}
}

// otherValues returns the text of a row outside the marks, without padding.
func otherValues(row string) (key string) {
	for i, cell := range strings.Split(row, mark) {
		if i%2 == 0 {
			key += strings.Join(strings.Fields(cell), " ") + mark
		}
	}
	return key
}

// add returns the total of two rows. If they cannot be added, it returns the first row and false.
func (t *totals) add(first, second string) (string, bool) {
	x, y := strings.Split(first, mark), strings.Split(second, mark)
	if len(x) != 2*len(t.fields)+1 {
		return first, false
	}
	for i, f := range t.fields {
		add := addCounts
		if f.letter == 'N' {
			add = t.joinHosts
		}
		var err error
		if x[2*i+1], err = add(x[2*i+1], y[2*i+1]); err != nil {
			return first, false
		}
	}
	return strings.Join(x, mark), true
}

// addCounts adds two numbers, or two lists such as 1/2/0/3.
func addCounts(a, b string) (string, error) {
	x, y := strings.Split(a, "/"), strings.Split(b, "/")
	if len(x) != len(y) {
		return "", cmdline.Invalid("cannot add %s to %s", b, a)
	}
	for i := range x {
		var first, second int
		if _, err := fmt.Sscanf(x[i]+" "+y[i]+"\n", "%d %d\n", &first, &second); err != nil {
			return "", err
		}
		x[i] = strconv.Itoa(first + second)
	}
	return strings.Join(x, "/"), nil
}

func (t *totals) joinHosts(a, b string) (string, error) {
	hosts, err := notation.ExpandHosts(a + "," + b)
	slices.SortFunc(hosts, t.compareText)
	return notation.CompressHosts(hosts), err
}

// render gives the marked fields of a line their widths, and removes the marks.
func (t *totals) render(line string) string {
	cells := strings.Split(line, mark)
	if len(cells) != 2*len(t.fields)+1 {
		return line
	}
	for i, f := range t.fields {
		switch cell := &cells[2*i+1]; {
		case f.width == 0:
		case f.alignRight:
			*cell = fmt.Sprintf("%*.*s", f.width, f.width, *cell)
		default:
			*cell = fmt.Sprintf("%-*.*s", f.width, f.width, *cell)
		}
	}
	return strings.Join(cells, "")
}
