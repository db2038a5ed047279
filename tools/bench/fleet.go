package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/tools/netcluster"
)

// fleetCommand makes this program the half of fleet that runs in namespaces of its own.
const fleetCommand = "fleet-in-namespaces"

type fleetBench struct {
	Dir, Bin string
	Nodes    int
	Rest     time.Duration

	c       *netcluster.Cluster
	nodes   []*fleetNode
	results *json.Encoder
}

// fleet measures what many idle workers cost three control nodes.
func fleet(ctx context.Context, b *bench) error {
	f := fleetBench{
		Dir: filepath.Join(b.dir, "fleet"), Bin: filepath.Join(b.root, "bin", "runink"),
		Nodes: pick(b, int(1000*b.scale), 10), Rest: pick(b, 30*time.Second, time.Second),
	}
	if err := os.Mkdir(f.Dir, 0o755); err != nil {
		return err
	}
	return b.inNamespaces(ctx, fleetCommand, f)
}

// manyAddresses has the connections of this namespace come from 200 addresses in turn, because the servers limit each address.
// The identities of the workers are kept in memory.
func manyAddresses(ctx context.Context, dir string) error {
	script, turns := "set -e; mkdir workers; mount -t tmpfs workers workers\n", []string{}
	for i := range 200 {
		script, turns = script+fmt.Sprintf("ip address add 10.77.0.%d dev lo\n", 40+i), append(turns, fmt.Sprintf("%d : 10.77.0.%d", i, 40+i))
	}
	script += fmt.Sprintf(`nft 'table ip fleet { chain out { type nat hook postrouting priority 100; ip saddr %s snat to numgen inc mod 200 map { %s }; }; }'`,
		netcluster.Operator, strings.Join(turns, ", "))
	_, err := spend(ctx, dir, nil, "sh", "-c", script)
	return err
}

func fleetInside(ctx context.Context, arg string, out io.Writer) (err error) {
	f := &fleetBench{results: json.NewEncoder(out)}
	if err := errors.Join(json.Unmarshal([]byte(arg), f), netcluster.Enter()); err != nil {
		return err
	}
	if f.c, err = netcluster.New(ctx, netcluster.Config{Dir: f.Dir, Program: netcluster.Program(f.Bin), Nodes: 3, Disk: netcluster.InDir}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.c.Close()) }()
	if err := errors.Join(manyAddresses(ctx, f.Dir), f.makeTokens(ctx)); err != nil {
		return err
	}
	if err := f.firstBoot(ctx); err != nil {
		return err
	}
	for _, n := range f.c.Nodes {
		err = errors.Join(err, n.PowerOff())
	}
	for _, n := range f.c.Nodes {
		err = errors.Join(err, n.Boot(ctx))
	}
	if err != nil {
		return err
	}
	defer f.switchOn(ctx)()
	return f.untilLeased(ctx, "power-cut")
}

func (f *fleetBench) makeTokens(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(4)
	for i := range f.Nodes {
		n := newFleetNode(f.c, filepath.Join(f.Dir, "workers"), i)
		f.nodes = append(f.nodes, n)
		g.Go(func() error {
			var made struct{ Token string }
			err := f.c.CLI.JSON(ctx, &made, "token", "create", "--node", n.Config.Node, "--role", "worker")
			n.Config.Token = made.Token
			return err
		})
	}
	return g.Wait()
}

// switchOn starts 50 workers a second, because their side of each handshake takes the processors of the control nodes here.
func (f *fleetBench) switchOn(ctx context.Context) (off func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for i, n := range f.nodes {
		wg.Go(func() {
			if pause(ctx, time.Duration(i)*time.Second/50) == nil {
				n.run(ctx)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (f *fleetBench) firstBoot(ctx context.Context) error {
	defer f.switchOn(ctx)()
	if err := f.untilLeased(ctx, "join"); err != nil {
		return err
	}
	var cpu, seconds float64
	var err error
	for range 2 { // During the first, the leader still tells the nodes of each other.
		if cpu, seconds, err = f.during("rest", func() error { return pause(ctx, f.Rest) }); err != nil {
			return err
		}
	}
	leader, err := f.c.Leader(ctx)
	if err := errors.Join(err, f.report("rest", cpu/seconds, "processors")); err != nil {
		return err
	}
	for _, n := range f.nodes {
		n.longest.Store(0)
	}
	if err := errors.Join(leader.Plug(false), leader.PowerOff(), f.untilLeased(ctx, "election"), leader.Plug(true)); err != nil {
		return err
	}
	var longest time.Duration
	for _, n := range f.nodes {
		longest = max(longest, time.Duration(n.longest.Load()))
	}
	return f.report("election/oldest-lease", longest.Seconds(), "s")
}

// during returns the processor time of the servers, and the time by the clock.
func (f *fleetBench) during(name string, wait func() error) (cpu, seconds float64, err error) {
	fmt.Fprintln(os.Stderr, "  ", name)
	before, err1 := cpuOf("/proc", os.Getpid())
	began := time.Now()
	err2 := wait()
	after, err3 := cpuOf("/proc", os.Getpid())
	return after.minus(before).byRole["server"], time.Since(began).Seconds(), errors.Join(err1, err2, err3)
}

// untilLeased measures from now until each worker has the answer to a later heartbeat.
func (f *fleetBench) untilLeased(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(f.Nodes)*time.Second/25)
	defer cancel()
	began := time.Now().UnixNano()
	cpu, seconds, err := f.during(name, func() error {
		return f.c.Until(ctx, "all workers have a lease", func() error {
			if i := slices.IndexFunc(f.nodes, func(n *fleetNode) bool { return n.renewed.Load() < began }); i >= 0 {
				return fmt.Errorf("worker %d has none: %v", i, f.nodes[i].failure.Load())
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	return errors.Join(f.report(name+"/time", seconds, "s"), f.report(name+"/cpu", cpu, "s"))
}

func (f *fleetBench) report(name string, value float64, unit string) error {
	fmt.Fprintln(os.Stderr, "  ", name, number(value), unit)
	note := fmt.Sprint(f.Nodes, " simulated workers; processor time is that of all control nodes' servers; a lease lasts 10 s")
	return f.results.Encode(Result{Name: "fleet/" + name, Value: value, Unit: unit, Note: note})
}
