//go:build cluster

package processes

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// A worker on release 0.1 works with upgraded control nodes. The worker cannot upgrade itself, so `runink node
// upgrade` prints instructions for a manual upgrade and changes nothing.
//
//test:covers cmd/runink/node_upgrade.go cmd/runink/nodecmd controlplane/runs internal/node/release cmd/runink/admin/upgrade
func TestNodeUpgradeReportsOlderWorkers(t *testing.T) {
	oldBinary, err := Build(t.Context(), released.Commits[0], false)
	if err != nil {
		t.Fatal(err)
	}
	newBinary, err := Build(t.Context(), "", false)
	if err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	c := testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: oldBinary, Nodes: 1, Workers: 1})
	newCLI := &operator.CLI{Bin: string(newBinary), Config: c.CLI.Config}
	if _, err := newCLI.Run(ctx, "node", "upgrade"); err == nil || !strings.Contains(err.Error(), "but control node n1 supports only 1") {
		t.Errorf("node upgrade with an old control node: got %v, want a state version error", err)
	}
	n1 := c.Nodes[0]
	n1.Program = newBinary
	if err := errors.Join(n1.Shutdown(), n1.Boot(ctx), c.Ready(ctx)); err != nil {
		t.Fatal(err)
	}
	wait.For(ctx, t, "the state version is upgraded", func() error {
		out, err := newCLI.Run(ctx, "cluster", "status")
		if err == nil && !strings.Contains(out, fmt.Sprintf("state version  %d\n", barn.StateVersion)) {
			err = errors.New(out)
		}
		return err
	})
	if _, err := newCLI.Run(ctx, "node", "upgrade"); err == nil || !strings.Contains(err.Error(), "n2: the agent is too old to upgrade itself: install the new binaries on the host manually") {
		t.Errorf("node upgrade with an old worker: got %v, want instructions for a manual upgrade", err)
	}
	if err := c.Ready(ctx); err != nil { // no node was drained
		t.Error(err)
	}
}
