//go:build bench

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const repository = "../.."

// families divides the groups among the tests below, so that a change to one family does not rerun the others.
func families() map[string][]string {
	return map[string][]string{
		"engine":       {"rows", "parquet", "disk", "tpch", "shuffle", "dbbench", "sql", "cores", "iceberg", "tables", "python", "quality"},
		"streams":      {"streams", "changes"},
		"external":     {"connect", "endpoint", "llm", "logs"},
		"multinode":    {"spread", "scale", "nodes", "gpus"},
		"controlplane": {"fleet", "barn", "checksums", "stored", "partitions", "schedule", "accounting", "catalog", "projects", "annotations", "pages"},
		"jobs":         {"system", "jobs", "queue", "replay"},
		"node":         {"launch", "boot", "diskless"},
		"trust":        {"trust"},
	}
}

//test:covers tools/bench/engine tools/bench/queries tools/bench/peers tools/duckdb tools/bench/measure
//test:covers tools/bench/dbgen tools/bench/flights tools/bench/rows tools/bench/workloads tools/bench/gobench tools/bench/cores
func TestEngineBenchmarks(t *testing.T) { runFamily(t, "engine") }

//test:covers tools/bench/streams tools/bench/nexmark tools/bench/measure
func TestStreamingBenchmarks(t *testing.T) { runFamily(t, "streams") }

//test:covers tools/bench/external tools/bench/gobench tools/bench/peers tools/bench/measure
func TestExternalSystemBenchmarks(t *testing.T) { runFamily(t, "external") }

//test:covers tools/bench/multinode tools/bench/peers/spark_queries.py tools/bench/measure
func TestMultinodeBenchmarks(t *testing.T) { runFamily(t, "multinode") }

//test:covers tools/bench/controlplane tools/bench/gobench tools/bench/devcluster tools/bench/measure
func TestControlPlaneBenchmarks(t *testing.T) { runFamily(t, "controlplane") }

//test:covers tools/bench/jobs tools/bench/devcluster tools/bench/measure
func TestJobBenchmarks(t *testing.T) { runFamily(t, "jobs") }

//test:covers tools/bench/node tools/bench/first tools/bench/handover tools/bench/idleinit tools/bench/measure
func TestNodeBenchmarks(t *testing.T) { runFamily(t, "node") }

//test:covers tools/bench/node tools/bench/measure
func TestTrustBenchmarks(t *testing.T) { runFamily(t, "trust") }

// runFamily runs a family's groups with small sizes, and checks that each produces results.
func runFamily(t *testing.T, family string) {
	runMake(t, "bench-setup")
	for _, name := range families()[family] {
		t.Run(name, func(t *testing.T) { checkResults(t, runQuick(t, "-only "+name), name) })
	}
}

// runQuick runs `make bench` with small sizes, and returns the path of the results. They go to a temporary directory,
// so that the developer's own results are not overwritten.
func runQuick(t *testing.T, args string) string {
	t.Helper()
	out := t.TempDir()
	// "-o build" prevents a rebuild of the binaries, which other tests may be running.
	runMake(t, "-o", "build", "bench", "ARGS="+args+" -quick -out "+out)
	return filepath.Join(out, "results.json")
}

func runMake(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "make", args...)
	cmd.Dir = repository
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make %s: %v\n%s", strings.Join(args, " "), err, output)
	}
}

// peersByGroup returns the peers that each benchmark group is compared with.
func peersByGroup() map[string][]string {
	scale := []string{"one node"}
	if _, err := exec.LookPath("micromamba"); err == nil {
		scale = append(scale, "spark")
	}
	return map[string][]string{
		"rows":       {"duckdb", "miller"},
		"parquet":    {"duckdb"},
		"disk":       {"duckdb"},
		"tpch":       {"duckdb"},
		"dbbench":    {"duckdb"},
		"sql":        {"duckdb", "best order"},
		"iceberg":    {"plain Parquet"},
		"tables":     {"Parquet files"},
		"python":     {"pyarrow"},
		"streams":    {"flink", "bounded run", "NATS alone"},
		"changes":    {"pg_recvlogical", "a tenth of the rows"},
		"connect":    {"disk", `\copy`, "franz-go", "a tenth of the rows"},
		"endpoint":   {"postgres"},
		"nodes":      {"one node"},
		"gpus":       {"one GPU"},
		"scale":      scale,
		"launch":     {"fork+exec", "bwrap", "runc", "crun"},
		"barn":       {"etcd"},
		"stored":     {"etcd"},
		"partitions": {"a hundredth of the partitions"},
		"system":     {"srun", "sbatch"},
		"jobs":       {"slurm"},
		"queue":      {"slurm", "a tenth of the jobs"},
		"replay":     {"slurm"},
		"boot":       {"idle init"},
		"trust":      {"without"},
		"diskless":   {"boot to Ready"},
	}
}

// checkResults checks that a results file has results for the given group and no other, and that each result has the
// documented fields.
func checkResults(t *testing.T, file, wantGroup string) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var results []map[string]any
	if err := json.Unmarshal(data, &results); err != nil {
		t.Fatal(err)
	}
	seen, peers := map[string]int{}, map[string]bool{}
	for _, r := range results {
		name, _ := r["name"].(string)
		group, _, _ := strings.Cut(name, "/")
		seen[group]++
		for _, key := range []string{"name", "value", "unit", "peer", "peer_value", "ratio", "isolation", "note"} {
			if _, ok := r[key]; !ok {
				t.Errorf("result %s has no field %s", name, key)
			}
		}
		for _, key := range []string{"unit", "isolation", "note"} {
			if s, _ := r[key].(string); s == "" {
				t.Errorf("result %s: %s = %v, want a non-empty string", name, key, r[key])
			}
		}
		numbers := []string{"value"}
		if peer, _ := r["peer"].(string); peer != "" {
			peers[peer] = true
			numbers = append(numbers, "peer_value", "ratio")
		}
		// These results count the work that a failure repeats, which can be none.
		mayBeZero := name == "scale/loss" || name == "scale/etl/repeated-stages"
		for _, key := range numbers {
			if v, ok := r[key].(float64); !ok || v < 0 || v == 0 && !mayBeZero {
				t.Errorf("result %s: %s = %v, want a positive number", name, key, r[key])
			}
		}
	}
	if len(seen) != 1 || seen[wantGroup] == 0 {
		t.Errorf("results per group = %v, want results for %s only", seen, wantGroup)
	}
	for _, p := range peersByGroup()[wantGroup] {
		if !peers[p] {
			t.Errorf("no result is compared with %s; peers found: %v", p, peers)
		}
	}
}
