//go:build cluster

package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/exampleshop"
	"github.com/runink/runink/tools/operator"
)

// The pipeline in examples/shop runs on the booted cluster. Its servers are on another machine, which the nodes
// resolve by name. The result must equal that of a single-machine run.
//
//test:covers examples/shop tools/exampleshop connectors/s3 connectors/postgres connectors/kafka
//test:covers sdk/connector pipeline/connect internal/egress netpol
func TestShopOnTheCluster(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	s, err := exampleshop.Start(ctx, t, qemu.HostName)
	if err != nil {
		t.Fatal(err)
	}
	hosts, variables, err := s.Offer(c.Expose)
	if err != nil {
		t.Fatal(err)
	}
	cli := &operator.CLI{Bin: c.CLI.Bin, Config: c.CLI.Config, Env: variables}
	for _, command := range s.Prepare(hosts) {
		cmd := cli.Cmd(ctx, command.Args...)
		cmd.Stdin = strings.NewReader(command.Input)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("runink %s: %v\n%s", strings.Join(command.Args, " "), err, out)
		}
	}
	if out, err := cli.Run(ctx, "run", filepath.Join(root, "examples", "shop", "shop.dsl"), "--wait"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	got, err := s.Result(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(exampleshop.Expected(), got); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}
}
