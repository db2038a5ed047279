package sql_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/compile"
)

// BenchmarkChainedCTEs reports how much longer 900 chained CTEs take to plan than 90. Linear planning gives 10.
func BenchmarkChainedCTEs(b *testing.B) {
	var short, long time.Duration
	for b.Loop() {
		long += planChain(b, 900)
		short += planChain(b, 90)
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
	start := time.Now()
	r, err := q.Compile(b.Context(), "testdata")
	if err != nil {
		b.Fatal(err)
	}
	if r.Diags.HasErrors() {
		b.Fatal(r.Diags.Render())
	}
	return time.Since(start)
}
