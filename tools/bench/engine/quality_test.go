package engine

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/runink/runink/tools/bench/gobench"
	"github.com/runink/runink/tools/bench/measure"
)

// qualityPipeline keeps a quarter of the rows, and computes one column.
const qualityPipeline = `Scenario: %s

@source("file://orders.jsonl") %s

@step("filter", from=orders, where="cents > 7500")

@step("derive", tax="cents / 5")

@sink("file://out.jsonl")

@dlq("file://rejected.jsonl")
`

// BenchmarkQuality reports the CPU time of a local run with quality rules, as a percentage of that without them.
func BenchmarkQuality(b *testing.B) {
	ctx, settings := gobench.Setup(b)
	r := &rowsRun{b: settings, dir: settings.Dir}
	writeOrders(b, r.dir, measure.Pick(settings, 300_000, 10_000))
	build := func(scenario, rules string) []string {
		dsl := filepath.Join(r.dir, "rules.dsl")
		gobench.Must(b, os.WriteFile(dsl, fmt.Appendf(nil, qualityPipeline, scenario, rules), 0o644))
		command, err := r.buildFrom(ctx, dsl, scenario)
		gobench.Must(b, err)
		return command
	}
	cpuTime := func(b *testing.B, command []string) float64 {
		stats, err := measure.RunCommand(ctx, r.dir, []string{"GOMAXPROCS=1"}, command...)
		gobench.Must(b, err)
		return stats.CPU.Seconds()
	}
	without := build("none", "")
	for _, c := range []struct{ name, rules string }{
		{"by-row", `@quality("rowCount", mustBeGreaterThan=0) @quality("missingValues", column=email)
@quality("range", column=cents, min=0, max=10000) @quality("freshness", column=placed, mustBeGreaterThan=1h)`},
		{"reference", `@quality("reference", with=customers, on="customer=id")` + "\n\n" + `@source("file://customers.jsonl")`},
		{"pattern", `@quality("invalidValues", column=email, pattern="^[^@ ]+@[^@ ]+[.][a-z]{2,}$")`},
		{"unique-number", `@quality("duplicateValues", column=id)`},
		{"unique-text", `@quality("duplicateValues", column=token)`},
	} {
		with := build(c.name, c.rules)
		gobench.Median(b, c.name, "%", func(b *testing.B) float64 { return 100 * cpuTime(b, with) / cpuTime(b, without) })
	}
}

// writeOrders writes shuffled orders, and one customer for each hundred of them.
func writeOrders(b *testing.B, dir string, orders int) {
	customers := orders / 100
	gobench.Must(b, writeShuffled(filepath.Join(dir, "customers.jsonl"), customers, func(line []byte, i int) []byte {
		return fmt.Appendf(line, `{"id":%d}`+"\n", i)
	}))
	gobench.Must(b, writeShuffled(filepath.Join(dir, "orders.jsonl"), orders, func(line []byte, i int) []byte {
		x := uint64(i+1) * 0x9e3779b97f4a7c15
		return fmt.Appendf(line, `{"id":%d,"token":"t%016x%016x","customer":%d,"email":"person%[4]d@example.com","placed":%q,"cents":%d}`+"\n",
			i, x, x*x, int(x>>32)%customers, time.Unix(1e9+int64(i), 0).UTC().Format(time.RFC3339), x>>8%10000)
	}))
}
