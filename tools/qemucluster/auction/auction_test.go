package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// The example runs on this machine with real servers. The command itself compares the table with the bids that it
// sent.
//
//test:covers tools/qemucluster/demo examples/auction pipeline connectors/nats connectors/postgres
func TestAuctionHere(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	root, dir := filepath.Join("..", "..", ".."), t.TempDir()
	build := exec.Command("go", "build", "-o", dir, "./cmd/runink", "./cmd/runink-engine", "./cmd/runink-connect-nats", "./cmd/runink-connect-postgres")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	example := filepath.Join(root, "examples", "auction", "auction.dsl")
	if err := run(t.Context(), []string{"-nodes", "0", "-once", "-timeout", "3m", "-dir", filepath.Join(dir, "auction"), "-bin", filepath.Join(dir, "runink"), "-example", example}); err != nil {
		t.Fatal(err)
	}
}
