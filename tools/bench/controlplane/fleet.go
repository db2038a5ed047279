package controlplane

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

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// FleetCommand is the subcommand that runs the part of the fleet group that needs its own namespaces.
const FleetCommand = "fleet-in-namespaces"

type fleetBench struct {
	Dir, Bin string
	Nodes    int
	Rest     time.Duration

	c       *namespaces.Cluster
	nodes   []*fleetNode
	results *json.Encoder
}

// Fleet measures the load that many idle workers put on three control nodes.
func Fleet(ctx context.Context, b *measure.Bench) error {
	f := fleetBench{
		Dir: filepath.Join(b.Dir, "fleet"), Bin: filepath.Join(b.Root, "bin", "runink"),
		Nodes: measure.Pick(b, int(1000*b.Scale), 10), Rest: measure.Pick(b, 30*time.Second, time.Second),
	}
	if err := os.Mkdir(f.Dir, 0o755); err != nil {
		return err
	}
	return b.RunInNamespaces(ctx, FleetCommand, f)
}

// rotateSourceAddresses spreads the connections from this network namespace over 200 source addresses, because the
// servers apply limits per address. It also mounts a tmpfs for the workers' identities.
func rotateSourceAddresses(ctx context.Context, dir string) error {
	script, mapEntries := "set -e; mkdir workers; mount -t tmpfs workers workers\n", []string{}
	for i := range 200 {
		script, mapEntries = script+fmt.Sprintf("ip address add 10.77.0.%d dev lo\n", 40+i), append(mapEntries, fmt.Sprintf("%d : 10.77.0.%d", i, 40+i))
	}
	script += fmt.Sprintf(`nft 'table ip fleet { chain out { type nat hook postrouting priority 100; ip saddr %s snat to numgen inc mod 200 map { %s }; }; }'`,
		namespaces.Operator, strings.Join(mapEntries, ", "))
	_, err := measure.RunCommand(ctx, dir, nil, "sh", "-c", script)
	return err
}

// FleetInNamespaces implements FleetCommand. It prints each result to out as JSON.
func FleetInNamespaces(ctx context.Context, arg string, out io.Writer) (err error) {
	f := &fleetBench{results: json.NewEncoder(out)}
	if err := errors.Join(json.Unmarshal([]byte(arg), f), namespaces.Enter()); err != nil {
		return err
	}
	if f.c, err = namespaces.New(ctx, namespaces.Config{Dir: f.Dir, Program: namespaces.Program(f.Bin), Nodes: 3, Disk: namespaces.InDir}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.c.Close()) }()
	if err := errors.Join(rotateSourceAddresses(ctx, f.Dir), f.createTokens(ctx)); err != nil {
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
	defer f.startWorkers(ctx)()
	return f.measureUntilLeased(ctx, "power-cut")
}

func (f *fleetBench) createTokens(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(4)
	for i := range f.Nodes {
		n := newFleetNode(f.c, filepath.Join(f.Dir, "workers"), i)
		f.nodes = append(f.nodes, n)
		g.Go(func() error {
			var created struct{ Token string }
			err := f.c.CLI.JSON(ctx, &created, "token", "create", "--node", n.Config.Node, "--role", "worker")
			n.Config.Token = created.Token
			return err
		})
	}
	return g.Wait()
}

// startWorkers starts 50 workers per second. The rate is limited because the client side of each handshake competes
// with the control nodes for this machine's CPUs.
func (f *fleetBench) startWorkers(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for i, n := range f.nodes {
		wg.Go(func() {
			if retry.Sleep(ctx, time.Duration(i)*time.Second/50) == nil {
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
	defer f.startWorkers(ctx)()
	if err := f.measureUntilLeased(ctx, "join"); err != nil {
		return err
	}
	var cpu, seconds float64
	var err error
	for range 2 { // During the first interval, the leader is still distributing the peer list to the nodes.
		if cpu, seconds, err = f.measure("rest", func() error { return retry.Sleep(ctx, f.Rest) }); err != nil {
			return err
		}
	}
	leader, err := f.c.Leader(ctx)
	if err := errors.Join(err, f.report("rest", cpu/seconds, "processors")); err != nil {
		return err
	}
	for _, n := range f.nodes {
		n.maxLeaseAge.Store(0)
	}
	if err := errors.Join(leader.Plug(false), leader.PowerOff(), f.measureUntilLeased(ctx, "election"), leader.Plug(true)); err != nil {
		return err
	}
	var longest time.Duration
	for _, n := range f.nodes {
		longest = max(longest, time.Duration(n.maxLeaseAge.Load()))
	}
	return f.report("election/oldest-lease", longest.Seconds(), "s")
}

// measure returns the CPU time that the servers use while wait runs, and the elapsed wall time.
func (f *fleetBench) measure(name string, wait func() error) (cpu, seconds float64, err error) {
	fmt.Fprintln(os.Stderr, "  ", name)
	before, err1 := measure.TreeCPU("/proc", os.Getpid())
	began := time.Now()
	err2 := wait()
	after, err3 := measure.TreeCPU("/proc", os.Getpid())
	return after.Minus(before).ByRole["server"], time.Since(began).Seconds(), errors.Join(err1, err2, err3)
}

// measureUntilLeased measures the wall and CPU time until every worker has renewed its lease. Only heartbeats sent
// after this call began are counted.
func (f *fleetBench) measureUntilLeased(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(f.Nodes)*time.Second/25)
	defer cancel()
	began := time.Now().UnixNano()
	cpu, seconds, err := f.measure(name, func() error {
		// The fixed interval is the resolution of the measurement.
		for {
			i := slices.IndexFunc(f.nodes, func(n *fleetNode) bool { return n.renewed.Load() < began })
			if i < 0 {
				return nil
			}
			if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
				return fmt.Errorf("worker %d has no lease: %w; last error: %v\n%s", i, err, f.nodes[i].lastError.Load(), f.c.Logs())
			}
		}
	})
	if err != nil {
		return err
	}
	return errors.Join(f.report(name+"/time", seconds, "s"), f.report(name+"/cpu", cpu, "s"))
}

func (f *fleetBench) report(name string, value float64, unit string) error {
	fmt.Fprintln(os.Stderr, "  ", name, measure.FormatNumber(value), unit)
	note := fmt.Sprint(f.Nodes, " simulated workers; CPU time is the total for the servers on all control nodes; a lease lasts 10 s")
	return f.results.Encode(measure.Result{Name: "fleet/" + name, Value: value, Unit: unit, Note: note})
}
