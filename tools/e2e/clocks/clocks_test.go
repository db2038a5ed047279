//go:build cluster

package clocks

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// No machine in this test has an NTP server. The cluster takes its time from the operator's machine at bootstrap.
// After that, a node that boots with a different time is corrected to the cluster's time, even if it becomes the
// leader.
//
//test:covers internal/node/nodeclock internal/trust/pki init controlplane/identity
func TestWrongClocks(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	bin, err := filepath.Abs(filepath.Join(root, "bin", "runink"))
	check(t, err)
	c := testcluster.Start(t, vm.New, vm.Config{
		Dir: filepath.Join(t.TempDir(), "cluster"), Bin: bin, Image: filepath.Join(root, "build", "image"), Nodes: 2, Progress: func(s string) { t.Log(s) },
	})
	ctx, cancel := context.WithTimeout(t.Context(), c.Scaled(6*time.Minute))
	defer cancel()
	setClock := func(node string, ahead time.Duration) {
		t.Helper()
		check(t, c.Machine(node).Configure(func(m *qemu.MachineConfig) { m.RTC = time.Now().Add(ahead) }))
	}
	// awaitCorrectClocks waits until the cluster reports that both nodes' clocks match the operator's.
	awaitCorrectClocks := func(when string) {
		t.Helper()
		wait.For(ctx, t, "correct clocks ("+when+")", func() error {
			var list struct {
				Nodes []struct {
					Name       string `json:"name"`
					State      string `json:"state"`
					ClockAhead string `json:"clock_ahead"`
				} `json:"nodes"`
			}
			err := c.CLI.JSON(ctx, &list, "node", "list")
			ready := 0
			for _, n := range list.Nodes {
				if n.State == "ready" && n.ClockAhead == "" {
					ready++
				}
			}
			if err != nil || ready == 2 {
				return err
			}
			return fmt.Errorf("the nodes are %+v", list.Nodes)
		})
		// The control nodes agree with each other. Doctor compares the cluster's clock with the operator's.
		wait.For(ctx, t, "doctor to pass "+when, func() error {
			_, err := c.Run(ctx, "doctor", "--for", "cluster")
			return err
		})
	}

	setClock("n1", 5*time.Hour)   // like a machine whose previous OS kept the clock in local time
	setClock("n2", -48*time.Hour) // like a machine that was powered off for a while
	check(t, c.Up(ctx))
	awaitCorrectClocks("after bootstrap")

	// Both nodes are voters, so the rebooted node may become the leader before its clock is corrected.
	for node, ahead := range map[string]time.Duration{"n1": 48 * time.Hour, "n2": 72 * time.Hour} {
		c.Machine(node).PowerCut()
		setClock(node, ahead)
		mark, err := c.Machine(node).PowerOn(ctx)
		check(t, err)
		check(t, c.AwaitReady(ctx, node, mark))
		_, err = c.AwaitLine(ctx, node, mark, `the clock was wrong and has been set".*offset=-\d+h`)
		check(t, err)
		awaitCorrectClocks(node + " was " + ahead.String() + " ahead")
	}
}
