// Qemucluster is `make qemu-cluster`: it boots a cluster of appliance nodes from our own
// image in virtual machines on this host, runs the example pipeline on it, and leaves the
// cluster up.
//
//	bin/qemu-cluster up -nodes 3
//	bin/qemu-cluster jobs
//	bin/qemu-cluster down
//	bin/qemu-cluster shop
//
// The last one is `make example-shop`: examples/shop with servers of its own, until Ctrl-C.
//
// The machines belong to a background process (daemon), since the cluster outlives the
// command. Ctrl-C during up ends it, and leaves nothing behind; so does down. Exit status
// 130 says that it was interrupted, 2 that a flag is wrong; then nothing was changed.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/harness"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/qemucluster/demo"
)

func main() { demo.Main(run) }

func run(ctx context.Context, args []string) error {
	commands := map[string]func(context.Context, demo.Options) error{"up": up, "jobs": jobs, "daemon": daemon, "down": down}
	if len(args) == 0 {
		args = []string{""}
	}
	if args[0] == demo.Shop {
		return shop(args[1:])
	}
	if commands[args[0]] == nil {
		return errs.E(errs.Invalid, "", "there is no command %q", args[0]).WithHint("qemu-cluster up, qemu-cluster jobs, qemu-cluster down or qemu-cluster shop; each has -help")
	}
	o, err := demo.Parse(args[0], args[1:], os.Stdout)
	if err != nil {
		return err
	}
	return commands[args[0]](ctx, o)
}

// shop becomes the program example-shop. That is a program of its own because the clients of its servers take
// almost a minute to compile, and a cluster needs none of them.
func shop(args []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	program := filepath.Join(filepath.Dir(self), "example-shop")
	err = syscall.Exec(program, append([]string{program}, args...), os.Environ())
	return errs.E(errs.Unavailable, demo.Shop, "%s: %w", program, err).WithHint("`make example-shop` builds and runs it")
}

// The daemon's lines to the command that started it, beside plain progress.
const readyMark = "READY"

func pidFile(o demo.Options) string { return filepath.Join(o.Dir, "daemon.pid") }

func operatorOf(o demo.Options) *operator.CLI {
	return &operator.CLI{Bin: o.Bin, Config: filepath.Join(o.Dir, "operator", "config.json")}
}

// running returns the daemon's pid, 0 if there is none.
func running(o demo.Options) (int, error) {
	b, err := os.ReadFile(pidFile(o))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return 0, fmt.Errorf("%s: %w", pidFile(o), err)
	}
	// The pid may be another process's by now: ours has its own name in its command line.
	cl, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || !strings.Contains(string(cl), "\x00daemon\x00") || !strings.Contains(string(cl), o.Dir) {
		return 0, nil
	}
	return pid, nil
}

func up(ctx context.Context, o demo.Options) error {
	start := time.Now()
	if err := o.Check(); err != nil {
		return err
	}
	pid, err := running(o)
	if err != nil {
		return err
	}
	if pid != 0 {
		return fmt.Errorf("a cluster is up already (process %d); `make qemu-down` ends it", pid)
	}
	// A new cluster has new disks and a new operator.
	if err := demo.Remove(o.Dir); err != nil {
		return err
	}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return err
	}
	say := func(format string, args ...any) {
		fmt.Printf("[%5.1f s] %s\n", time.Since(start).Seconds(), fmt.Sprintf(format, args...))
	}
	user := ctx
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	cli := operatorOf(o)
	stop, err := bootAndCompile(ctx, o, cli, say)
	if err != nil {
		return interrupted(user, o, err)
	}
	if o.Example != "" {
		ex := operator.Example{CLI: cli, File: o.Example, Dir: o.Dir, Out: os.Stdout, Say: say}
		if err := ex.Run(ctx); err != nil {
			if user.Err() != nil {
				stop()
				return interrupted(user, o, err)
			}
			return fmt.Errorf("%w\nthe cluster is still up: its consoles are in %s; `make qemu-down` ends it", err, o.Dir)
		}
	}
	if user.Err() != nil { // too late for the example to notice
		stop()
		return interrupted(user, o, nil)
	}
	say("done")
	fmt.Printf("\nThe cluster stays up. Go on with:\n  export RUNINK_CONFIG=%s\n  bin/runink node list\n  bin/runink ps --all\n", cli.Config)
	if o.Example != "" {
		fmt.Printf("  bin/runink run %s --herd %s --wait\n", o.Example, operator.Herd)
	}
	fmt.Println("Give its nodes a system and run a first batch job with: make qemu-jobs")
	fmt.Println("End it with: make qemu-down")
	return nil
}

// interrupted is the error of a command whose machines have been ended: err, or, if the user
// asked for the end, demo.ErrInterrupted, and then the cluster's folder is gone too.
func interrupted(user context.Context, o demo.Options, err error) error {
	if user.Err() == nil {
		return err
	}
	if err := demo.Remove(o.Dir); err != nil {
		return err
	}
	return demo.ErrInterrupted
}

// bootAndCompile starts the machines. While they boot, it compiles the example's Go steps into Go's cache.
func bootAndCompile(ctx context.Context, o demo.Options, cli *operator.CLI, say func(string, ...any)) (stop func(), err error) {
	if o.Example != "" {
		compiling, cancel := context.WithCancel(ctx)
		var compiler sync.WaitGroup
		compiler.Go(func() {
			// The run compiles the example again, and reports what is wrong with it.
			_, _ = cli.Run(compiling, "build", o.Example, "--out", filepath.Join(o.Dir, "example.bundle"))
		})
		defer func() {
			if err != nil {
				cancel()
			}
			compiler.Wait()
			cancel()
		}()
	}
	return startDaemon(ctx, o, say)
}

// startDaemon starts the process that owns the machines and returns once the cluster is
// ready. stop ends it.
func startDaemon(ctx context.Context, o demo.Options, say func(string, ...any)) (stop func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	logf, err := os.Create(filepath.Join(o.Dir, demo.LogName))
	if err != nil {
		return nil, err
	}
	defer logf.Close()
	cmd := exec.Command(self, "daemon", "-nodes", strconv.Itoa(o.Nodes), "-dir", o.Dir, "-bin", o.Bin, "-image", o.Image, "-timeout", o.Timeout.String())
	cmd.Stderr = logf
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C reaches only us; we tell it
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	if err := os.WriteFile(pidFile(o), []byte(strconv.Itoa(cmd.Process.Pid)+"\n"), 0o644); err != nil {
		return nil, errors.Join(err, cmd.Process.Kill())
	}
	stop = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended by itself
		_ = cmd.Wait()
		_ = os.Remove(pidFile(o))
	}
	unhook := context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })
	defer unhook()
	sc := bufio.NewScanner(out)
	for sc.Scan() {
		if sc.Text() == readyMark {
			return stop, nil
		}
		say("%s", sc.Text())
	}
	stop()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	b, err := os.ReadFile(logf.Name())
	if err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("the cluster did not come up:\n%s", strings.TrimSpace(string(b)))
}

// daemon owns the machines until it is told to end.
func daemon(ctx context.Context, o demo.Options) error {
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, nfsSignal)
	c, err := harness.New(ctx, harness.Config{
		Dir: o.Dir, Bin: o.Bin, Image: o.Image, Nodes: o.Nodes,
		Progress: func(s string) { fmt.Println(s) },
		Log:      slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	defer c.Close()
	up, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	if err := c.Up(up); err != nil {
		return fmt.Errorf("%w\n%s", err, c.Describe(20))
	}
	if err := c.WriteSummary(); err != nil {
		return err
	}
	fmt.Println(readyMark)
	return serveNFS(ctx, o, c, asked)
}

func down(ctx context.Context, o demo.Options) error {
	pid, err := running(o)
	if err != nil {
		return err
	}
	if pid == 0 {
		fmt.Println("no cluster is up")
		return demo.Remove(o.Dir) // what one that failed has left
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		return err
	}
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		if pid, err = running(o); err != nil {
			return err
		}
		if pid == 0 {
			fmt.Println("the cluster is down")
			return demo.Remove(o.Dir)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
