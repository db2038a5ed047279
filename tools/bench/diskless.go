package main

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
	"github.com/runink/runink/tools/harness"
	"github.com/runink/runink/tools/servers/ganesha"
	"github.com/runink/runink/tools/smallsystem"
)

// diskless measures power-on to the output of a job that waits for a node without a disk, against power-on to Ready.
func diskless(ctx context.Context, b *bench) (err error) {
	const node = "n4"
	c, err := harness.New(ctx, harness.Config{
		Dir: filepath.Join(b.dir, "cluster"), Bin: filepath.Join(b.root, "bin", "runink"), Image: filepath.Join(b.root, "build", "image"), Nodes: 1, Spare: 3,
		Words: func(name string, _ float64) string { return map[string]string{node: "runink.state=none"}[name] },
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
	nfs, home, err := ganesha.Command(filepath.Join(b.dir, "nfs"), port)
	if err != nil {
		return err
	}
	nfs.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := nfs.Start(); err != nil {
		return fmt.Errorf("%w (make setup installs the NFS server, which needs root)", err)
	}
	defer func() {
		err = errors.Join(err, nfs.Process.Kill())
		_ = nfs.Wait() // it was killed
	}()
	system := filepath.Join(b.dir, "system")
	_, err = c.Offer(address)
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
	// A job is refused until its partition has a node.
	if err := c.Join(ctx, node); err != nil {
		return err
	}
	var ready, output, transfer []float64
	for round := range b.repeats(3, 1) {
		t, err := firstOutput(ctx, c, node, filepath.Join(home, fmt.Sprint("round", round)))
		if err != nil {
			return fmt.Errorf("%w\n%s", err, c.Describe(20))
		}
		b.logf("   ready %.2f s, output %.2f s, transfer %.2f s", t.ready, t.output, t.transfer)
		ready, output, transfer = append(ready, t.ready), append(output, t.output-t.transfer), append(transfer, t.transfer)
	}
	note := "2 processors, 1 GiB, " + c.Accel.Why
	b.add(Result{Name: "diskless/transfer", Value: median(transfer), Unit: "s", Note: "fetching and checking a system with bash and Python, as the agent logs it; " + note})
	r := Result{Name: "diskless/first-output", Value: median(output), Unit: "s", Note: "power-on to the output of a waiting job on the NFS server, less the transfer; " + note}
	b.add(r.against("boot to Ready", median(ready), lower))
	return nil
}

// bootTimes are seconds. Ready and output count from power-on.
type bootTimes struct{ ready, output, transfer float64 }

// firstOutput turns the node off, submits a job that writes to file on the server, and turns the node on.
func firstOutput(ctx context.Context, c *harness.Cluster, node, file string) (t bootTimes, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	m := c.Machine(node)
	if err := errors.Join(m.PowerButton(ctx), m.Wait(ctx)); err != nil {
		return t, err
	}
	// A machine that replaces a node waits until the lease of its predecessor has ended. That is no part of a boot.
	for state := ""; !strings.Contains(state, " lost"); time.Sleep(time.Second) {
		if state, err = c.CLI.Run(ctx, "node", "get", node); err != nil {
			return t, err
		}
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
			return t, fmt.Errorf("the job has written %q: %w", text, errors.Join(err, ctx.Err()))
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.output = time.Since(begin).Seconds()
	_, fetched, err := m.Console.Wait(ctx, mark, regexp.MustCompile(`a system was fetched.* took=(\S+)`))
	if err != nil {
		return t, err
	}
	took, err := time.ParseDuration(fetched[1])
	t.transfer = took.Seconds()
	return t, err
}
