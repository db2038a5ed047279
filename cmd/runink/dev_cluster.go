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

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/init/devnode"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

// Names of the dev cluster, its node, and the default herd for pipelines that do not specify one.
const (
	devName = "dev"
	devNode = "n1"
	devHerd = "dev"
)

// devStartTimeout is how long to wait for the node to become ready. On most machines that takes a few seconds.
const devStartTimeout = 5 * time.Minute

// devCluster is a single-node cluster on this machine. This process acts as its operator.
type devCluster struct {
	c              *cobra.Command
	dir            *devDir
	binary, engine string

	address     string   // API address on loopback
	varsToUnset []string // environment variables that would point the user's commands at another cluster
}

// run keeps the cluster up until Ctrl-C or, with --once, until the pipeline in file has finished.
func (d *devCluster) run(file, herd string, f devFlags) (err error) {
	// Closing the terminal also stops the cluster.
	ctx, stop := signal.NotifyContext(d.c.Context(), syscall.SIGHUP)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	deadline := time.AfterFunc(cmp.Or(f.timeout, math.MaxInt64), func() {
		cancel(errs.E(errs.Timeout, "dev", "startup and the pipeline did not finish within %s", f.timeout).WithHint("increase --timeout"))
	})
	defer deadline.Stop()
	eprintf(d.c, "starting a single-node cluster\n")
	node, nodeCtx, err := d.start(ctx)
	if err != nil {
		return withInterruptCause(ctx, err)
	}
	ctx = nodeCtx
	defer func() {
		if leftovers := node.Stop(); len(leftovers) > 0 {
			err = errors.Join(err, errs.E(errs.Internal, "dev", "cleanup left behind: %s", strings.Join(leftovers, "; ")))
		}
	}()
	out := d.c.OutOrStdout()
	if err := d.bootstrap(ctx, node); err != nil {
		return withInterruptCause(ctx, err)
	}
	if err := d.ensureHerd(ctx, herd); err != nil {
		return withInterruptCause(ctx, err)
	}
	if err := d.printNotEnforced(ctx); err != nil {
		return withInterruptCause(ctx, err)
	}
	if file != "" {
		if err := d.putProviders(ctx, file, herd); err != nil {
			return withInterruptCause(ctx, err)
		}
		err := d.runPipeline(ctx, file, herd, f.outputs)
		if f.once || ctx.Err() != nil {
			return withInterruptCause(ctx, err)
		}
		if err != nil { // keep the cluster up so that the user can investigate
			errs.Print(d.c.ErrOrStderr(), err, "runink run")
		}
		fmt.Fprintln(out)
	}
	if f.once {
		return nil
	}
	if err := d.enableJobs(ctx, herd); err != nil {
		return withInterruptCause(ctx, err)
	}
	deadline.Stop()
	if err := d.dir.chownOperatorFiles(); err != nil {
		return errs.E(errs.Internal, "dev", "change the owner of the operator's files to the sudo user: %w", err)
	}
	proxy, err := d.webUI()
	if err != nil {
		return err
	}
	d.printInstructions(out, proxy.address(), file, herd)
	if err := proxy.serve(ctx); err != nil {
		return err
	}
	fmt.Fprintln(out)
	return nodeExitError(ctx)
}

// webUI returns a proxy that serves the cluster's web UI to a browser on this machine.
func (d *devCluster) webUI() (*uiProxy, error) {
	cfg, err := clientconfig.Load()
	if err != nil {
		return nil, err
	}
	l, err := (&net.ListenConfig{}).Listen(d.c.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, errs.E(errs.Unavailable, "dev", "listen on loopback: %w", err)
	}
	p, err := newUIProxy(&clientContext{cfg.Contexts[devName], devName, cfg, d.c}, l)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	p.releaseToken = func() {} // the session ends with the cluster
	return p, nil
}

// nodeExitError returns the reason why the node exited unexpectedly, or nil if it was asked to stop.
func nodeExitError(ctx context.Context) error {
	if e, ok := errors.AsType[*errs.Error](context.Cause(ctx)); ok {
		return e
	}
	return nil
}

// start starts the node. The returned context is cancelled when the node exits, with the exit reason as its cause.
func (d *devCluster) start(ctx context.Context) (*devnode.Process, context.Context, error) {
	const op = "dev"
	listener, err := devnode.Listen()
	if err != nil {
		return nil, nil, errs.E(errs.Unavailable, op, "listen on loopback: %w", err)
	}
	defer listener.Close()
	d.address = listener.Address
	cc, err := d.setUpOperator(ctx)
	if err != nil {
		return nil, nil, err
	}
	node, err := devnode.Start(devnode.Config{
		Dir: d.dir.path, Discard: d.dir.temporary, Binary: d.binary, Engine: d.engine, OwnUser: devOwnUser(),
		Node: nodecfg.Config{
			Cluster: devName, Node: devNode, Role: nodecfg.RoleControlWorker, CA: cc.CA, Operator: cc.Operator, TimeScale: 1,
		},
	}, listener, d.dir.lock)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		<-node.Exited
		cancel(node.ExitError())
	}()
	return node, ctx, nil
}

// setUpOperator creates the cluster's root CA and operator, or reuses those from an earlier start in the same
// directory. All later commands in this process run as that operator.
func (d *devCluster) setUpOperator(ctx context.Context) (*clientconfig.Context, error) {
	for _, name := range []string{envContext, envAddress, clientconfig.EnvAPIKey} {
		if os.Getenv(name) != "" {
			d.varsToUnset = append(d.varsToUnset, name)
		}
		if err := os.Unsetenv(name); err != nil {
			return nil, errs.E(errs.Internal, "dev", "%w", err)
		}
	}
	if err := os.Setenv(clientconfig.EnvConfig, d.dir.config()); err != nil {
		return nil, errs.E(errs.Internal, "dev", "%w", err)
	}
	cfg, err := clientconfig.Load()
	if err != nil {
		return nil, err
	}
	if cfg.Contexts[devName] == nil {
		if _, err := d.captureCommand(ctx, "cluster", "init", devName); err != nil {
			return nil, err
		}
		if cfg, err = clientconfig.Load(); err != nil {
			return nil, err
		}
	}
	cc := cfg.Contexts[devName]
	// The port changes on every start.
	cc.Addresses, cc.Nodes = []string{d.address}, map[string]string{devNode: d.address}
	return cc, cfg.Save()
}

// bootstrap waits until the node is ready, and bootstraps the cluster if the node is new.
func (d *devCluster) bootstrap(ctx context.Context, node *devnode.Process) error {
	timeoutErr := errs.E(errs.Timeout, "dev", "the node is not ready after %s", devStartTimeout).WithHint("run `runink dev --keep DIR` to keep the node's logs in DIR/log")
	ctx, cancel := context.WithTimeoutCause(ctx, devStartTimeout, timeoutErr)
	defer cancel()
	for {
		select {
		case fingerprint := <-node.Fingerprint:
			if _, err := d.captureCommand(ctx, "cluster", "bootstrap", "--node", devNode, "--address", d.address, "--fingerprint", fingerprint); err != nil {
				return err
			}
		case damage := <-node.Damage:
			eprintf(d.c, "%s\nto continue, run this in another terminal: %s=%s runink cluster recover %s\n",
				damage, clientconfig.EnvConfig, d.dir.config(), devNode)
		case <-node.Ready:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// ensureHerd creates a herd if it does not exist. An existing herd is left unchanged, because it may have a quota.
func (d *devCluster) ensureHerd(ctx context.Context, name string) error {
	_, err := d.captureCommand(ctx, "herd", "get", name)
	if errs.KindOf(err) == errs.NotFound {
		_, err = d.captureCommand(ctx, "herd", "put", name)
	}
	return err
}

// printNotEnforced prints the guarantees that are not enforced, either because of this machine or because the
// cluster has only one node.
func (d *devCluster) printNotEnforced(ctx context.Context) error {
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
		text, err := d.captureCommand(ctx, q.args...)
		if err != nil {
			return err
		}
		if err := json.Unmarshal([]byte(text), q.into); err != nil {
			return errs.E(errs.Internal, "dev", "runink %s: %w", strings.Join(q.args, " "), err)
		}
	}
	out := d.c.OutOrStdout()
	fmt.Fprintln(out, "Not enforced on this machine (run `runink doctor --for node` for fixes):")
	if st.KEK != "" {
		n.NotEnforced = append(n.NotEnforced, "secrets at rest: "+st.KEK)
	}
	for _, guarantee := range append(n.NotEnforced, `separate nodes (@affinity(spread="node")): all slices share the only node`) {
		fmt.Fprintln(out, "  - "+guarantee)
	}
	fmt.Fprintln(out)
	return nil
}

// captureCommand runs a runink command as the cluster's operator and returns its standard output.
func (d *devCluster) captureCommand(ctx context.Context, args ...string) (string, error) {
	var out strings.Builder
	root := newRootCmd()
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(d.c.ErrOrStderr())
	err := root.ExecuteContext(ctx)
	return out.String(), err
}

// runCommand runs a runink command as the cluster's operator and shows its output to the user.
func (d *devCluster) runCommand(ctx context.Context, args ...string) error {
	root := newRootCmd()
	root.SetArgs(args)
	root.SetOut(d.c.OutOrStdout())
	root.SetErr(d.c.ErrOrStderr())
	return root.ExecuteContext(ctx)
}

// withInterruptCause returns err unchanged unless ctx was cancelled. In that case it returns an error that says why
// ctx was cancelled, for example because the user pressed Ctrl-C or the node exited.
func withInterruptCause(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	if exitErr := nodeExitError(ctx); exitErr != nil {
		return exitErr
	}
	return errs.E(errs.Internal, "dev", "interrupted")
}
