package forward

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
)

// mark separates the values that only this package reads from the rest of a row.
const mark = "~:~"

// combiner joins the rows of Slurm's table a and Runink's table b, and removes what it has added to their format. The
// rows that remain in b follow those of a.
type combiner func(a, b *table)

// takeOverFormat adds to the format in r what is needed to join the rows. It returns nil if Runink's rows simply follow
// Slurm's.
func (v *Invocation) takeOverFormat(r *route) combiner {
	if s := v.takeOverSorting(r); s != nil {
		return s.interleave
	}
	if v.Name != "sinfo" {
		return nil
	}
	if t := v.takeOverTotals(r); t != nil {
		return t.combine
	}
	return nil
}

// merge combines the outputs of Slurm and Runink. Slurm's rows come first, because its job IDs are lower.
func (v *Invocation) merge(theirs, ours string, combine combiner) (string, error) {
	switch {
	case v.line.Has("json") && theirs != "" && ours != "":
		return v.mergeJSON(theirs, ours)
	case saysNothing(ours) && theirs != "":
		ours = ""
	case saysNothing(theirs):
		theirs = ""
	}
	if v.Name == "scontrol" {
		kind, _, _ := strings.Cut(ours, "=")
		return strings.Join(joinRecords(v, kind, splitRecords(theirs), splitRecords(ours), textName), ""), nil
	}
	if strings.Count("\n"+theirs, "\nCLUSTER: ") > 1 {
		return theirs + ours, nil
	}
	hasTitles := !v.line.Has("noheader")
	a, b := parseTable(theirs, hasTitles), parseTable(ours, hasTitles)
	if combine != nil {
		combine(&a, &b)
	} else if a.titles != "" && len(b.rows) > 0 && !slices.Equal(strings.Fields(a.titles), strings.Fields(b.titles)) {
		if len(a.rows) == 0 {
			return ours, nil
		}
		return theirs + ours, nil // The systems have different columns, as for --format=all.
	}
	if v.fitsColumnsToValues() {
		align(&a, &b)
	}
	if len(a.header) == 0 {
		a.header = b.header
	}
	a.rows = append(a.rows, b.rows...)
	return strings.Join(a.header, "") + strings.Join(a.rows, ""), nil
}

// saysNothing reports whether the output is a line such as "No jobs in the system".
func saysNothing(output string) bool {
	return strings.Count(output, "\n") == 1 && strings.HasPrefix(output, "No ") && strings.Contains(output, " in ")
}

// table is a listing, divided into lines that keep their line breaks.
type table struct {
	header []string // the lines before the rows
	titles string   // the line of the header that names the columns
	rows   []string
}

func parseTable(text string, hasTitles bool) (t table) {
	lines := slices.Collect(strings.Lines(text))
	at := 0
	for at < len(lines) && isPreamble(lines[at], hasTitles) {
		at++
	}
	if hasTitles && at < len(lines) {
		t.titles = lines[at]
		at++
		if at < len(lines) && strings.HasPrefix(lines[at], "-") && strings.Trim(lines[at], "- \n") == "" {
			at++
		}
	}
	t.header, t.rows = lines[:at:at], lines[at:]
	return t
}

// isPreamble recognizes the lines that --clusters and --long print above the titles.
func isPreamble(line string, hasTitles bool) bool {
	_, err := time.Parse(time.ANSIC, strings.TrimSpace(line))
	return strings.HasPrefix(line, "CLUSTER: ") || hasTitles && err == nil
}

// mergeJSON appends each list of Runink's document, such as "jobs", to the same list of Slurm's document.
func (v *Invocation) mergeJSON(theirs, ours string) (string, error) {
	var merged, added map[string]json.RawMessage
	if err := json.Unmarshal([]byte(theirs), &merged); err != nil {
		return "", errs.Wrap("read Slurm's JSON", err)
	}
	if err := json.Unmarshal([]byte(ours), &added); err != nil {
		return "", errs.Wrap("read Runink's JSON", err)
	}
	for key, value := range added {
		var first, second []json.RawMessage
		if json.Unmarshal(value, &second) != nil || len(second) == 0 {
			continue // not a list of records
		}
		if err := json.Unmarshal(merged[key], &first); err != nil {
			return "", errs.E(errs.Invalid, "combine the JSON of Slurm and Runink", "Slurm's document has no list %q", key).
				WithHint("choose a version that both have with --json=VERSION, or ask an operator to set `runink slurm --release`")
		}
		var err error
		if merged[key], err = json.Marshal(joinRecords(v, key, first, second, jsonName)); err != nil {
			return "", err
		}
	}
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(merged)
	return out.String(), err
}
