package kafka

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/connectortest"
)

func TestRows(t *testing.T) {
	long := strings.Repeat("x", 3*blockSize)
	for name, want := range map[string][]string{
		"none":                      nil,
		"one":                       {"a"},
		"across blocks":             slices.Repeat([]string{"0123456789abcde"}, blockSize/8),
		"lines as large as a block": {"a", long, "b", long[:blockSize-1]},
	} {
		text := strings.Join(want, "\n")
		for _, end := range []string{"", "\n", "\n\n"} {
			part := connectortest.Part(t, "head\n"+text+end, int64(len(want)))
			part.Header = int64(len("head\n"))
			var got []string
			if err := forEachLine(t.Context(), part, func(line []byte, _ time.Time) error {
				got = append(got, string(line))
				return nil
			}); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: got %d lines, %v; want %d", name, len(got), err, len(want))
			}
		}
	}
}
