package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// The example runs on this machine with real servers. The command itself compares the pipeline's output with the
// expected result, and must leave nothing behind.
//
//test:covers tools/qemucluster/demo examples/shop pipeline sdk internal/sqldb connectors/s3 connectors/postgres connectors/kafka
func TestShopHere(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	root, err := filepath.Abs(filepath.Join("..", "..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	build := exec.Command("go", "build", "-o", dir, "./cmd/runink", "./cmd/runink-engine", "./cmd/runink-connect-s3", "./cmd/runink-connect-postgres", "./cmd/runink-connect-kafka")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	example := filepath.Join(dir, "example")
	if err := os.CopyFS(example, os.DirFS(filepath.Join(root, "examples", "shop"))); err != nil {
		t.Fatal(err)
	}
	args := []string{"-nodes", "0", "-once", "-dir", filepath.Join(dir, "shop"), "-bin", filepath.Join(dir, "runink"), "-example", filepath.Join(example, "shop.dsl")}
	if err := run(t.Context(), args); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "shop")); !os.IsNotExist(err) {
		t.Errorf("the example's directory still exists: %v", err)
	}
}
