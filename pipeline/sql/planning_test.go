package sql_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/compile"
)

// BenchmarkChainedCTEs reports how much more CPU time 900 chained CTEs take to plan than 90. Linear planning gives 10.
func BenchmarkChainedCTEs(b *testing.B) {
	var short, long time.Duration
	for b.Loop() {
		long += planChain(b, 900)
		for range 10 { // Both sides then allocate alike, and so share the cost of garbage collection.
			short += planChain(b, 90) / 10
		}
	}
	b.ReportMetric(float64(long)/float64(short), "ratio")
}

func planChain(b *testing.B, length int) time.Duration {
	var text strings.Builder
	text.WriteString("WITH c0 AS (SELECT id, shop FROM read('orders.csv'))")
	for i := 1; i < length; i++ {
		fmt.Fprintf(&text, ", c%d AS (SELECT id + 1 AS id, shop FROM c%d)", i, i-1)
	}
	fmt.Fprintf(&text, " SELECT * FROM c%d", length-1)
	q := &compile.Query{File: "query", Text: text.String(), Sink: "-", Table: func(string) string { return "" }}
	start := cpuTime(b)
	r, err := q.Compile(b.Context(), "testdata")
	if err != nil {
		b.Fatal(err)
	}
	if r.Diags.HasErrors() {
		b.Fatal(r.Diags.Render())
	}
	return cpuTime(b) - start
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
