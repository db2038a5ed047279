package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

const root = "../../.."

// runExample runs the command, which itself compares both sinks with the database.
func runExample(t *testing.T, flags ...string) {
	t.Helper()
	flags = append(flags, "-once", "-dir", filepath.Join(t.TempDir(), "revenue"), "-example", filepath.Join(root, "examples", "revenue", "revenue.dsl"))
	if err := run(t.Context(), flags); err != nil {
		t.Fatal(err)
	}
}

//test:covers tools/qemucluster/demo examples/revenue pipeline connectors/postgres connectors/iceberg
func TestRevenueHere(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	build := exec.Command("go", "build", "-o", dir, "./cmd/runink", "./cmd/runink-sql", "./cmd/runink-connect-postgres", "./cmd/runink-connect-iceberg")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	runExample(t, "-nodes", "0", "-timeout", "2m", "-bin", filepath.Join(dir, "runink"))
}
