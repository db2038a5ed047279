package measure

import (
	"bytes"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestRatio(t *testing.T) {
	for name, c := range map[string]struct {
		ours, peer float64
		dir        Direction
		want       float64
	}{
		"faster":            {1, 4, LowerIsBetter, 4},
		"slower":            {4, 1, LowerIsBetter, 0.25},
		"higher rate":       {300, 100, HigherIsBetter, 3},
		"lower rate":        {100, 400, HigherIsBetter, 0.25},
		"ours not measured": {0, 5, LowerIsBetter, 0},
		"peer not measured": {5, 0, HigherIsBetter, 0},
		"infinite":          {math.Inf(1), 5, HigherIsBetter, 0},
	} {
		t.Run(name, func(t *testing.T) {
			if got := ratio(c.ours, c.peer, c.dir); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

func TestMedianAndQuantile(t *testing.T) {
	for name, c := range map[string]struct {
		values      []float64
		median, p99 float64
	}{
		"none":      {nil, 0, 0},
		"one":       {[]float64{7}, 7, 7},
		"odd":       {[]float64{9, 1, 5}, 5, 9},
		"even":      {[]float64{4, 1, 3, 2}, 2.5, 4},
		"a hundred": {hundredValues(), 50.5, 99},
	} {
		t.Run(name, func(t *testing.T) {
			before := append([]float64(nil), c.values...)
			if got := Median(c.values); got != c.median {
				t.Errorf("median %v, want %v", got, c.median)
			}
			if got := Quantile(c.values, 0.99); got != c.p99 {
				t.Errorf("p99 %v, want %v", got, c.p99)
			}
			if diff := cmp.Diff(before, c.values); diff != "" {
				t.Errorf("input was modified: %s", diff)
			}
		})
	}
}

func hundredValues() []float64 {
	out := make([]float64, 100)
	for i := range out {
		out[i] = float64(100 - i)
	}
	return out
}

// The ranks follow from the binomial distribution: the 8th and 18th of 25 values enclose the median with a
// probability of 95.7 %.
func TestFormatNumber(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 12345.6: "12346", 123.4: "123", 12.34: "12.3", 1.234: "1.23", 0.5: "0.500", 0.01234: "0.0123", -2.5: "-2.50",
	} {
		if got := FormatNumber(v); got != want {
			t.Errorf("%v: got %q, want %q", v, got, want)
		}
	}
}

// Running one group keeps the results that an earlier run saved for other groups.
func TestSaveKeepsOtherGroups(t *testing.T) {
	path := filepath.Join(t.TempDir(), "deep", "results.json")
	first := []Result{{Name: "rows/a", Value: 1}, {Name: "barn/a", Value: 2}}
	if err := SaveResults(path, first); err != nil {
		t.Fatal(err)
	}
	if err := SaveResults(path, []Result{{Name: "rows/b", Value: 3}}); err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var got []Result
	if err := json.Unmarshal(raw, &got); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]Result{{Name: "barn/a", Value: 2}, {Name: "rows/b", Value: 3}}, got); diff != "" {
		t.Error(diff)
	}
	if err := os.WriteFile(path, []byte("no JSON"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := SaveResults(path, first); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("corrupt file: got error %v, want an error with the file's path", err)
	}
	if raw, _ := os.ReadFile(path); string(raw) != "no JSON" {
		t.Errorf("corrupt file was overwritten with %s", raw)
	}
}

func TestPrintTable(t *testing.T) {
	var b bytes.Buffer
	err := PrintTable(&b, []Result{
		Result{Name: "rows/a", Value: 2, Unit: "s", Note: "one"}.WithPeer("duckdb", 3, LowerIsBetter),
		{Name: "schedule/b", Value: 70000, Unit: "placements/s", Note: "one", Isolation: "none"},
	})
	if err != nil {
		t.Fatal(err)
	}
	want := `NAME        VALUE  UNIT          PEER    PEER'S  RATIO  NOTE
rows/a      2.00   s             duckdb  3.00    1.50   [1]
schedule/b  70000  placements/s  -       -       -      [2] [1]
[1] one
[2] none
`
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Error(diff)
	}
}
