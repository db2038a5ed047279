package gobench

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"testing"
	"time"

	"github.com/runink/runink/tools/bench/measure"
)

// Setup returns the settings for a benchmark in a package directly below tools/bench, and a context that Ctrl-C ends.
func Setup(b *testing.B) (context.Context, *measure.Bench) {
	ctx, stop := signal.NotifyContext(b.Context(), os.Interrupt)
	b.Cleanup(stop)
	root, err := filepath.Abs("../../..")
	Must(b, err)
	return ctx, &measure.Bench{Root: root, Dir: cmp.Or(os.Getenv(dirEnv), b.TempDir()), Quick: testing.Short(), Log: io.Discard}
}

// Must ends the benchmark if err is not nil.
func Must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// Median runs a sub-benchmark whose only metric is the median of the values of its rounds.
func Median(b *testing.B, name, unit string, round func(*testing.B) float64) {
	b.Run(name, func(b *testing.B) {
		var values []float64
		for b.Loop() {
			values = append(values, round(b))
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(measure.Median(values), unit)
	})
}

// Latency is Median for the duration of a request.
func Latency(b *testing.B, name string, request func(*testing.B)) {
	Median(b, name, "ms", func(b *testing.B) float64 {
		start := time.Now()
		request(b)
		return time.Since(start).Seconds() * 1e3
	})
}

// Report reports a value that has already been measured.
func Report(b *testing.B, name, unit string, value float64) {
	b.Run(name, func(b *testing.B) {
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(value, unit)
	})
}
