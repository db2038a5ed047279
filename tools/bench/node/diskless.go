package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/servers/ganesha"
	"github.com/runink/runink/tools/smallsystem"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// Diskless measures the time from powering on a diskless node to the output of a job that was waiting for the
// node. The baseline is the time from power-on to Ready.
func Diskless(ctx context.Context, b *measure.Bench) (err error) {
	const node = "n4"
	c, err := vm.New(ctx, vm.Config{
		Dir: filepath.Join(b.Dir, "cluster"), Bin: filepath.Join(b.Root, "bin", "runink"), Image: filepath.Join(b.Root, "build", "image"), Nodes: 1, Spare: 3,
		KernelArgs: func(name string, _ float64) string { return map[string]string{node: "runink.state=none"}[name] },
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	address, err := freeport.Loopback()
	if err != nil {
		return err
	}
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	nfs, home, err := ganesha.Command(filepath.Join(b.Dir, "nfs"), port)
	if err != nil {
		return err
	}
	nfs.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := nfs.Start(); err != nil {
		return fmt.Errorf("%w (run make setup to install the NFS server, which must run as root)", err)
	}
	defer func() {
		err = errors.Join(err, nfs.Process.Kill())
		_ = nfs.Wait() // an error is expected, because the process was killed
	}()
	system := filepath.Join(b.Dir, "system")
	_, err = c.Expose(address)
	if err = errors.Join(err, smallsystem.Make(ctx, system), c.Up(ctx)); err != nil {
		return err
	}
	for _, line := range []string{
		"system put debian --from " + system,
		"herd put lab",
		"partition put batch --nodes-with node=" + node + " --system debian --default --memory-per-cpu 128Mi",
		"mount put home --at /home --nfs " + qemu.HostName + ":/data --nfs-options port=" + port,
		"user put ada --uid 2001 --gid 2000 --herds lab --logins operator:operator",
	} {
		if _, err := c.CLI.Run(ctx, strings.Fields(line)...); err != nil {
			return err
		}
	}
	// Jobs are rejected until their partition has a node.
	if err := c.Join(ctx, node); err != nil {
		return err
	}
	var ready, output, transfer []float64
	for round := range b.NumRounds(3, 1) {
		t, err := timeFirstOutput(ctx, c, node, filepath.Join(home, fmt.Sprint("round", round)))
		if err != nil {
			return fmt.Errorf("%w\n%s", err, c.Describe(20))
		}
		b.Logf("   ready %.2f s, output %.2f s, transfer %.2f s", t.ready, t.output, t.transfer)
		ready, output, transfer = append(ready, t.ready), append(output, t.output-t.transfer), append(transfer, t.transfer)
	}
	note := "2 CPUs, 1 GiB, " + c.Accel.NoKVMReason
	b.Add(measure.Result{Name: "diskless/transfer", Value: measure.Median(transfer), Unit: "s", Note: "fetching and verifying a root file system with bash and Python, as logged by the agent; " + note})
	r := measure.Result{Name: "diskless/first-output", Value: measure.Median(output), Unit: "s", Note: "from power-on until a waiting job's output is on the NFS server, excluding the transfer; " + note}
	b.Add(r.WithPeer("boot to Ready", measure.Median(ready), measure.LowerIsBetter))
	return nil
}

// bootTimes holds durations in seconds. ready and output are measured from power-on.
type bootTimes struct{ ready, output, transfer float64 }

// timeFirstOutput powers the node off, submits a job that writes to file on the NFS server, and powers the node on
// again.
func timeFirstOutput(ctx context.Context, c *vm.Cluster, node, file string) (t bootTimes, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	m := c.Machine(node)
	if err := errors.Join(m.PowerButton(ctx), m.Wait(ctx)); err != nil {
		return t, err
	}
	// When a machine replaces a node, it must wait for the old node's lease to expire. Wait for the expiry here,
	// because it is not part of the boot time.
	err = wait.Until(ctx, "the lease of "+node+" to expire", func() error {
		state, err := c.CLI.Run(ctx, "node", "get", node)
		if err == nil && !strings.Contains(state, " lost") {
			return errors.New("the node is not lost yet")
		}
		return err
	})
	if err != nil {
		return t, err
	}
	if _, err := c.CLI.Run(ctx, "run", "--herd", "lab", "--chdir", "/home", "--", "sh", "-c", "hostname >"+filepath.Base(file)); err != nil {
		return t, err
	}
	begin, mark := time.Now(), m.Console.Mark()
	if err := c.Join(ctx, node); err != nil {
		return t, err
	}
	t.ready = time.Since(begin).Seconds()
	for {
		if text, err := os.ReadFile(file); string(text) == node+"\n" {
			break
		} else if ctx.Err() != nil {
			return t, fmt.Errorf("job output is %q: %w", text, errors.Join(err, ctx.Err()))
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.output = time.Since(begin).Seconds()
	_, fetched, err := m.Console.Wait(ctx, mark, regexp.MustCompile(`system fetched.* took=(\S+)`))
	if err != nil {
		return t, err
	}
	took, err := time.ParseDuration(fetched[1])
	t.transfer = took.Seconds()
	return t, err
}
