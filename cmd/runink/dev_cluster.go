package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/init/devnode"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
)

// Names of the cluster, its node, and the herd of pipelines that name none.
const (
	devName = "dev"
	devNode = "n1"
	devHerd = "dev"
)

// devStart bounds the time until the node is ready: some seconds, on most machines.
const devStart = 5 * time.Minute

// devCluster is a cluster of one node on this machine, and its operator.
type devCluster struct {
	c              *cobra.Command
	folder         *devFolder
	binary, engine string

	address string   // of the API, on loopback
	unset   []string // variables that would lead the operator's commands to another cluster
}

// run has the cluster up until Ctrl-C, or until the pipeline in file has ended if once.
func (d *devCluster) run(file, herd string, f devFlags) (err error) {
	// A terminal that is closed ends it, too.
	ctx, stop := signal.NotifyContext(d.c.Context(), syscall.SIGHUP)
	defer stop()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	late := time.AfterFunc(cmp.Or(f.timeout, math.MaxInt64), func() {
		giveUp(errs.E(errs.Timeout, "dev", "the start and the pipeline did not end within %s", f.timeout).WithHint("give a longer --timeout"))
	})
	defer late.Stop()
	fmt.Fprintln(d.c.ErrOrStderr(), "starting a cluster of one node")
	node, up, err := d.start(ctx)
	if err != nil {
		return interrupted(ctx, err)
	}
	ctx = up
	defer func() {
		if left := node.Stop(); len(left) > 0 {
			err = errors.Join(err, errs.E(errs.Internal, "dev", "left behind: %s", strings.Join(left, "; ")))
		}
	}()
	out := d.c.OutOrStdout()
	if err := d.found(ctx, node); err != nil {
		return interrupted(ctx, err)
	}
	if err := d.makeHerd(ctx, herd); err != nil {
		return interrupted(ctx, err)
	}
	if err := d.notEnforced(ctx); err != nil {
		return interrupted(ctx, err)
	}
	if file != "" {
		if err := d.putProviders(ctx, file, herd); err != nil {
			return interrupted(ctx, err)
		}
		err := d.runPipeline(ctx, file, herd, f.outputs)
		if f.once || ctx.Err() != nil {
			return interrupted(ctx, err)
		}
		if err != nil { // the cluster has what is needed to find out why
			errs.Print(d.c.ErrOrStderr(), err, "runink run")
		}
		fmt.Fprintln(out)
	}
	if f.once {
		return nil
	}
	if err := d.takeJobs(ctx, herd); err != nil {
		return interrupted(ctx, err)
	}
	late.Stop()
	if err := d.folder.giveOperator(); err != nil {
		return errs.E(errs.Internal, "dev", "give the operator's files to the user of sudo: %w", err)
	}
	page, err := d.page()
	if err != nil {
		return err
	}
	d.howTo(out, page.address(), file, herd)
	if err := page.serve(ctx); err != nil {
		return err
	}
	fmt.Fprintln(out)
	return nodeEnded(ctx)
}

// page serves the cluster's web page to this machine's browser.
func (d *devCluster) page() (*pageProxy, error) {
	cfg, err := loadClientConfig()
	if err != nil {
		return nil, err
	}
	l, err := (&net.ListenConfig{}).Listen(d.c.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, errs.E(errs.Unavailable, "dev", "take a port on loopback: %w", err)
	}
	p, err := cfg.newPageProxy(d.c, devName, cfg.Contexts[devName], l)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	p.end = func() {} // its session ends with the cluster
	return p, nil
}

// nodeEnded is why the node ended by itself; nil if it was told to.
func nodeEnded(ctx context.Context) error {
	if e, ok := errors.AsType[*errs.Error](context.Cause(ctx)); ok {
		return e
	}
	return nil
}

// start starts the node. The context that it returns ends with the node, for the node's reason.
func (d *devCluster) start(ctx context.Context) (*devnode.Process, context.Context, error) {
	const op = "dev"
	listener, err := devnode.Listen()
	if err != nil {
		return nil, nil, errs.E(errs.Unavailable, op, "take a port on loopback: %w", err)
	}
	defer listener.Close()
	d.address = listener.Address
	cc, err := d.operator(ctx)
	if err != nil {
		return nil, nil, err
	}
	node, err := devnode.Start(devnode.Config{
		Dir: d.folder.path, Discard: d.folder.discard, Binary: d.binary, Engine: d.engine, OwnUser: devOwnUser(),
		Node: nodecfg.Config{
			Cluster: devName, Node: devNode, Role: nodecfg.RoleControlWorker, CA: cc.CA, Operator: cc.Operator, TimeScale: 1,
		},
	}, listener, d.folder.lock)
	if err != nil {
		return nil, nil, err
	}
	ctx, end := context.WithCancelCause(ctx)
	go func() {
		<-node.Ended
		end(node.Why())
	}()
	return node, ctx, nil
}

// operator makes the cluster's root and operator, or takes those that the folder has from before.
// From here on the commands of this process are that operator's.
func (d *devCluster) operator(ctx context.Context) (*clientContext, error) {
	for _, name := range []string{envContext, envAddress, envAPIKey} {
		if os.Getenv(name) != "" {
			d.unset = append(d.unset, name)
		}
		if err := os.Unsetenv(name); err != nil {
			return nil, errs.E(errs.Internal, "dev", "%w", err)
		}
	}
	if err := os.Setenv(envConfig, d.folder.config()); err != nil {
		return nil, errs.E(errs.Internal, "dev", "%w", err)
	}
	cfg, err := loadClientConfig()
	if err != nil {
		return nil, err
	}
	if cfg.Contexts[devName] == nil {
		if _, err := d.typed(ctx, "cluster", "init", devName); err != nil {
			return nil, err
		}
		if cfg, err = loadClientConfig(); err != nil {
			return nil, err
		}
	}
	cc := cfg.Contexts[devName]
	// The port is another one at each start.
	cc.Addresses, cc.Nodes = []string{d.address}, map[string]string{devNode: d.address}
	return cc, cfg.save()
}

// found waits until the node is ready, and founds the cluster if the node is new.
func (d *devCluster) found(ctx context.Context, node *devnode.Process) error {
	late := errs.E(errs.Timeout, "dev", "the node is not ready after %s", devStart).WithHint("`runink dev --keep DIR` leaves its logs in DIR/log")
	ctx, cancel := context.WithTimeoutCause(ctx, devStart, late)
	defer cancel()
	for {
		select {
		case fingerprint := <-node.Fingerprint:
			if _, err := d.typed(ctx, "cluster", "bootstrap", "--node", devNode, "--address", d.address, "--fingerprint", fingerprint); err != nil {
				return err
			}
		case <-node.Ready:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// makeHerd makes a herd unless it is there, perhaps with a quota.
func (d *devCluster) makeHerd(ctx context.Context, name string) error {
	_, err := d.typed(ctx, "herd", "get", name)
	if errs.KindOf(err) == errs.NotFound {
		_, err = d.typed(ctx, "herd", "put", name)
	}
	return err
}

// notEnforced prints what the node says it cannot enforce on this machine, and what no node of
// this kind can.
func (d *devCluster) notEnforced(ctx context.Context) error {
	var n struct {
		NotEnforced []string `json:"not_enforced"`
	}
	var st struct {
		KEK string `json:"kek_protection"`
	}
	for _, q := range []struct {
		into any
		args []string
	}{{&n, []string{"node", "get", devNode, "-o", "json"}}, {&st, []string{"cluster", "status", "-o", "json"}}} {
		text, err := d.typed(ctx, q.args...)
		if err != nil {
			return err
		}
		if err := json.Unmarshal([]byte(text), q.into); err != nil {
			return errs.E(errs.Internal, "dev", "runink %s: %w", strings.Join(q.args, " "), err)
		}
	}
	out := d.c.OutOrStdout()
	fmt.Fprintln(out, "Not enforced on this machine (`runink doctor --for node` says what to do):")
	if st.KEK != "" {
		n.NotEnforced = append(n.NotEnforced, "secrets at rest: "+st.KEK)
	}
	for _, what := range append(n.NotEnforced, `nodes of their own (@affinity(spread="node")): there is one node, slices share it`) {
		fmt.Fprintln(out, "  - "+what)
	}
	fmt.Fprintln(out)
	return nil
}

// typed runs a command as the cluster's operator, and returns what it printed.
func (d *devCluster) typed(ctx context.Context, args ...string) (string, error) {
	var out strings.Builder
	root := newRootCmd()
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(d.c.ErrOrStderr())
	err := root.ExecuteContext(ctx)
	return out.String(), err
}

// print runs a command as the cluster's operator for the user to see.
func (d *devCluster) print(ctx context.Context, args ...string) error {
	root := newRootCmd()
	root.SetArgs(args)
	root.SetOut(d.c.OutOrStdout())
	root.SetErr(d.c.ErrOrStderr())
	return root.ExecuteContext(ctx)
}

// interrupted gives an error its cause: Ctrl-C, or the end of the node.
func interrupted(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	if ended := nodeEnded(ctx); ended != nil {
		return ended
	}
	return errs.E(errs.Internal, "dev", "interrupted")
}
