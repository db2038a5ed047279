package measure

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// Result is one measurement of Runink, optionally paired with the same measurement of a peer.
type Result struct {
	Name      string  `json:"name"`  // group/metric/case
	Value     float64 `json:"value"` // Runink's median over all rounds
	Unit      string  `json:"unit"`
	Peer      string  `json:"peer"` // empty if there is no peer
	PeerValue float64 `json:"peer_value"`
	Ratio     float64 `json:"ratio"` // above 1 if Runink is better; 0 if there is no peer
	Isolation string  `json:"isolation"`
	Note      string  `json:"note"`
}

// Direction specifies whether lower or higher values are better.
type Direction bool

// The two directions.
const (
	LowerIsBetter  Direction = false
	HigherIsBetter Direction = true
)

// WithPeer returns a copy of r with the peer's name and value and the ratio filled in.
func (r Result) WithPeer(peer string, value float64, better Direction) Result {
	r.Peer, r.PeerValue, r.Ratio = peer, value, ratio(r.Value, value, better)
	return r
}

// ratio returns a value above 1 if ours is better than peer, or 0 if either was not measured.
func ratio(ours, peer float64, better Direction) float64 {
	if ours <= 0 || peer <= 0 || math.IsInf(ours, 0) || math.IsInf(peer, 0) {
		return 0
	}
	if better == HigherIsBetter {
		return ours / peer
	}
	return peer / ours
}

// Quantile returns the q-quantile of values by the nearest-rank method, or 0 if values is empty. It does not modify
// values.
func Quantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(values))
	return s[min(max(int(math.Ceil(q*float64(len(s))))-1, 0), len(s)-1)]
}

// Median returns the middle value, or the mean of the two middle values.
func Median(values []float64) float64 {
	n := len(values)
	if n == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(values))
	if n%2 == 1 {
		return s[n/2]
	}
	return (s[n/2-1] + s[n/2]) / 2
}

// FormatNumber formats v with at least three significant digits and no exponent.
func FormatNumber(v float64) string {
	switch a := math.Abs(v); {
	case v == 0:
		return "0"
	case a >= 100:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case a >= 10:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case a >= 1:
		return strconv.FormatFloat(v, 'f', 2, 64)
	}
	digits := min(2-int(math.Floor(math.Log10(math.Abs(v)))), 9)
	return strconv.FormatFloat(v, 'f', digits, 64)
}

// PrintTable prints results as a human-readable table, followed by the distinct notes as numbered footnotes.
func PrintTable(w io.Writer, results []Result) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "NAME\tVALUE\tUNIT\tPEER\tPEER'S\tRATIO\tNOTE")
	var notes []string
	for _, r := range results {
		peer, peerValue, ratioText, mark := "-", "-", "-", ""
		if r.Peer != "" {
			peer, peerValue = r.Peer, FormatNumber(r.PeerValue)
			if r.Ratio > 0 {
				ratioText = FormatNumber(r.Ratio)
			}
		}
		for _, n := range []string{r.Isolation, r.Note} {
			if n == "" {
				continue
			}
			i := slices.Index(notes, n)
			if i < 0 {
				i = len(notes)
				notes = append(notes, n)
			}
			mark = strings.TrimSpace(mark + fmt.Sprintf(" [%d]", i+1))
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", r.Name, FormatNumber(r.Value), r.Unit, peer, peerValue, ratioText, mark)
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	for i, n := range notes {
		if _, err := fmt.Fprintf(w, "[%d] %s\n", i+1, n); err != nil {
			return err
		}
	}
	return nil
}

// SaveResults atomically writes the results to path as JSON. It keeps the existing results of groups that did not
// run, so that running one group does not discard the results of the others.
func SaveResults(path string, results []Result) error {
	var old []Result
	raw, err := os.ReadFile(path)
	switch {
	case err == nil:
		if err := json.Unmarshal(raw, &old); err != nil {
			return fmt.Errorf("%s: %w (remove the file and run again)", path, err)
		}
	case !os.IsNotExist(err):
		return err
	}
	ran := map[string]bool{}
	for _, r := range results {
		ran[GroupOf(r.Name)] = true
	}
	all := slices.DeleteFunc(old, func(r Result) bool { return ran[GroupOf(r.Name)] })
	all = append(all, results...)
	out, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	tmp := path + ".new"
	if err := os.WriteFile(tmp, append(out, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// GroupOf returns the group to which a result name belongs.
func GroupOf(name string) string {
	g, _, _ := strings.Cut(name, "/")
	return g
}
