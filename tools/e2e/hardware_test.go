//go:build cluster

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

const acrossNodes = `Feature: Across nodes
  Scenario: Rows cross the network
    @source("file://in.csv", on_error=fail) @affinity(label="node=n1")
    Given rows
    @step("aggregate", key=[], total="sum(n)", on_error=fail) @affinity(label="node=n2")
    When they are summed
    @sink("file://out.csv")
    Then the sum is stored
`

// Two machines are configured like real servers: the first NIC is not connected to the cluster, the console is on
// the second serial port, and one machine has a 31 TB disk.
//
//test:covers init cmd/runink/nodecmd/nodeaddr internal/node/nodecfg internal/node/nodedisk/ext4.go cmd/runink/nodecmd/addresses.go agent/network.go
func TestServerHardware(t *testing.T) {
	const diskBytes = 31e12
	dir := t.TempDir()
	c := testcluster.Start(t, vm.New, vm.Config{
		Dir: dir, Bin: shared.Config.Bin, Image: shared.Config.Image, Nodes: 2,
		KernelArgs: func(node string, _ float64) string {
			if node == "n1" { // n1 gets the arguments that an earlier release wrote to the disks that it installed
				return "console=tty0 console=ttyS0,115200 loglevel=5 console=ttyS1,115200"
			}
			// At the default log level, a kernel that has no warnings prints nothing.
			return nodecfg.KernelLine("ttyS0", []string{"console=ttyS1,115200", "loglevel=6"})
		},
	})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), c.Scaled(testTimeout))
	defer cancel()
	for _, m := range c.Machines() {
		must(m.Configure(func(cfg *qemu.MachineConfig) {
			cfg.CPUs, cfg.DeadEndNIC, cfg.SecondSerial = 1, true, true
			if cfg.Name == "n1" {
				cfg.Disks[0].Bytes, cfg.Disks[0].QCOW2 = diskBytes, true
			}
		}))
	}
	must(c.Up(ctx))

	awaitLine := func(node, pattern string) []string {
		line, match, err := c.Machine(node).Console.Wait(ctx, 0, regexp.MustCompile(pattern))
		must(err)
		t.Log(node, line.Text)
		return match
	}
	if size, err := strconv.ParseFloat(awaitLine("n1", `file system has grown .* to=(\d+)|cannot grow the state file system`)[1], 64); err != nil || size != diskBytes {
		t.Errorf("state file system size = %v, %v; want %v", size, err, diskBytes)
	}
	awaitLine("n1", `phase name="state disk"`)
	awaitLine("n2", `\[ *\d+\.\d+\] Linux version `) // Kernel messages also go to this console.
	awaitLine("n2", `phase name=modules`)

	for _, node := range c.Names() {
		awaitLine(node, `status netd: ready: eth0 192\.168\.99\..* eth1 `)
		// n1 learns which network the cluster uses only after it has contact with n2.
		wait.For(ctx, t, node+" to list its cluster address first", func() error {
			var n struct{ Addresses []string }
			must(c.CLI.JSON(ctx, &n, "node", "get", node))
			if n.Addresses[0] != c.Addr(node).String() {
				return fmt.Errorf("its addresses are %v", n.Addresses)
			}
			return nil
		})
	}
	must(errors.Join(os.WriteFile(filepath.Join(dir, "across.dsl"), []byte(acrossNodes), 0o600), os.WriteFile(filepath.Join(dir, "in.csv"), []byte("n\n3\n4\n"), 0o600)))
	for _, command := range [][]string{{"herd", "put", "lab"}, {"run", "--herd", "lab", "--wait", filepath.Join(dir, "across.dsl")}} {
		_, err := c.Run(ctx, command...)
		must(err)
	}
	for _, line := range c.Machine("n1").Console.Since(0) {
		if strings.Contains(line.Text, "EXT4-fs error") {
			t.Error(line.Text)
		}
	}
}
