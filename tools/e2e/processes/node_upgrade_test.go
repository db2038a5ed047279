//go:build cluster

package processes

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// The CLI and a worker refuse a cluster of the release before the previous one. The control node migrates its state,
// and then refuses that release's worker until it is upgraded.
//
//test:covers cmd/runink/admin/upgrade controlplane/apiserver controlplane/runs agent/session.go internal/apiclient
func TestOlderReleaseIsRefused(t *testing.T) {
	ctx := t.Context()
	oldBinary, oldErr := Build(ctx, released.TooOld(), false)
	newBinary, err := Build(ctx, "", false)
	noError(t, oldErr, err)
	c := testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: oldBinary, Nodes: 1, Workers: 1})
	control, worker := c.Nodes[0], c.Nodes[1]
	boot := func(n *namespaces.Node, program namespaces.Program) {
		t.Helper()
		n.Program = program
		noError(t, n.Shutdown(), n.Boot(ctx))
	}
	awaitRefusal := func(text string) {
		t.Helper()
		wait.For(ctx, t, "the worker's log has the refusal", func() error {
			log, err := os.ReadFile(worker.Log(namespaces.Agent))
			if err == nil && !strings.Contains(string(log), text) {
				err = errors.New(string(log))
			}
			return err
		})
	}
	_, err = c.Run(ctx, "herd", "put", "kept")
	noError(t, err)

	newCLI := &operator.CLI{Bin: string(newBinary), Config: c.CLI.Config}
	if _, err := newCLI.Run(ctx, "node", "upgrade"); !strings.Contains(fmt.Sprint(err), "upgrade the cluster to release "+feature.OldestPeer) {
		t.Errorf("node upgrade: got %v, want the upgrade step", err)
	}
	boot(worker, newBinary)
	awaitRefusal("but this release needs")

	boot(worker, oldBinary)
	boot(control, newBinary)
	awaitRefusal("runs a release older than " + feature.OldestPeer)
	boot(worker, newBinary)
	noError(t, c.Ready(ctx))
	if out, err := newCLI.Run(ctx, "herd", "list"); err != nil || !strings.Contains(out, "kept") {
		t.Errorf("the herd is missing after the migration: %v\n%s", err, out)
	}
}
