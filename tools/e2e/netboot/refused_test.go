//go:build cluster

package netboot

import (
	"context"
	"testing"
	"time"

	"github.com/runink/runink/qemu"
)

// A removed diskless node reboots by itself, and stays out until its machine is admitted again.
//
//test:covers agent/rejoin internal/node/netboot
func TestRefusedMachineReboots(t *testing.T) {
	c := startCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), c.Scaled(8*time.Minute))
	defer cancel()
	dir := t.TempDir()
	publishImage(t, dir, "image")
	startNetboot(ctx, t, c, dir)
	b := &bareMachine{c: c, vm: "n2", node: "w7", firmware: qemu.BIOS}
	first := b.bootAndAdmit(ctx, t)
	b.mark = c.Machine(b.vm).Console.Mark()
	if _, err := c.Run(ctx, "node", "remove", b.node); err != nil {
		t.Fatal(err)
	}
	b.awaitLine(ctx, t, admissionPrompt)
	if _, err := c.Run(ctx, "node", "admit", b.mac, "--node", b.node); err != nil {
		t.Fatal(err)
	}
	b.awaitReady(ctx, t)
	b.checkNewIdentity(ctx, t, first)
}
