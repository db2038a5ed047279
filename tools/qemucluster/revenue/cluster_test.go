//go:build cluster

package main

import (
	"path/filepath"
	"testing"
)

//test:covers tools/qemucluster/demo examples/revenue pipeline/compile/cdc controlplane/runs/streaming connectors/iceberg
func TestRevenueOnTheCluster(t *testing.T) {
	runExample(t, "-timeout", "5m", "-bin", filepath.Join(root, "bin", "runink"), "-image", filepath.Join(root, "build", "image"))
}
