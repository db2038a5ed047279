package nodecmd

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/agent/rejoin"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/confine"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/internal/trust/pki"
)

// nodeNetboot is a control node's built-in netboot service. It is equivalent to `runink netboot` with the node's
// image and certificate, but is split into two processes for privilege separation.
//
// The parent (run), which PID 1 starts, queries the cluster with the node's identity and never reads untrusted
// input. The child (serve) owns the ports and never sees the node's key. It starts as root in order to open the
// ports, and switches to an unprivileged user with no capabilities before it reads from the network.
type nodeNetboot struct {
	cfg     nodecfg.Config
	node    pki.NodeDir
	medium  string // where PID 1 mounted the boot medium
	ipxe    string
	childID int // the child's user and group ID
	report  func(nodecfg.Status)
	log     *slog.Logger
}

// serveFlag makes the command run as the child. The child's descriptor 3 is connected to the parent.
const serveFlag = "serve"

// newNetbootNodeCmd returns the command that PID 1 runs on a control node with runink.netboot. Users do not run it
// directly.
func newNetbootNodeCmd() *cobra.Command {
	f := nodeFlags{statusDir: nodecfg.StatusDir}
	var serve bool
	c := &cobra.Command{
		Use:    "netboot-node",
		Short:  "Boot machines from the network with this control node's image (started by PID 1)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := loadNode(f.config, "on any other host, run `runink netboot`")
			if err != nil {
				return err
			}
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			n := &nodeNetboot{
				cfg: cfg, node: nodecfg.NodeDir, medium: nodecfg.MediumDir, ipxe: netboot.DefaultIPXE,
				childID: nodecfg.NetbootID, report: f.statusReporter("netboot", log), log: log,
			}
			if !serve {
				return n.run(c.Context())
			}
			parent, err := net.FileConn(os.NewFile(3, "netboot"))
			if err != nil {
				return errs.E(errs.Invalid, "connect to the parent process", "%w", err)
			}
			ReduceGCPercent()
			return n.serve(c.Context(), parent)
		},
	}
	c.Flags().StringVar(&f.config, "config", nodecfg.ConfigFile, "node configuration written by PID 1")
	c.Flags().BoolVar(&serve, serveFlag, false, "run as the child process that serves the machines")
	return c
}

// run starts the child and answers its requests, until ctx is done or the child exits.
func (n *nodeNetboot) run(ctx context.Context) error {
	api, err := n.client(ctx)
	if err != nil {
		return n.fail(ctx, err)
	}
	defer api.Close()
	parentEnd, childEnd, err := socketpair()
	if err != nil {
		return n.fail(ctx, err)
	}
	defer childEnd.Close()
	defer serveBootProxy(parentEnd, v1.NewMachineServiceClient(api))()
	child := exec.CommandContext(ctx, "/proc/self/exe", append(os.Args[1:], "--"+serveFlag)...)
	child.Stdout, child.Stderr, child.ExtraFiles = os.Stdout, os.Stderr, []*os.File{childEnd}
	if err = child.Run(); err == nil || ctx.Err() != nil {
		return nil
	}
	err = errs.E(errs.Unavailable, "boot other machines", "the serving process exited: %w", err).WithHint("see the console for details; the service restarts automatically")
	if child.ProcessState.ExitCode() < 0 { // The child was killed, perhaps for exceeding its memory limit, and could not report the failure itself.
		return n.fail(ctx, err)
	}
	return err
}

// fail publishes err as the service's status and returns it. If ctx is done, it returns nil instead.
func (n *nodeNetboot) fail(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	n.report(nodecfg.Failed(err))
	return err
}

// client waits until the node is a cluster member and has its netboot address. It then returns an API client that
// authenticates as the node. The node's server renews the certificate, so the client reloads it for each connection.
func (n *nodeNetboot) client(ctx context.Context) (*apiclient.Client, error) {
	_, err := awaitAdmission(ctx, n.node, n.cfg, func(_, message string) {
		n.report(nodecfg.Status{State: nodecfg.StateWaiting, Message: message})
	})
	if err != nil {
		return nil, err
	}
	if err := n.awaitAddress(ctx); err != nil {
		return nil, err
	}
	return apiclient.New(apiclient.Config{
		Addresses: controlAddresses(n.cfg), Store: n.node,
		TLS:       pki.ClientTLS(pki.ClientOptions{Roots: n.node.Roots, Trusts: n.node.Trusts, Now: nodeclock.NodeFiles().CertificateClock(), Certificate: n.node.TLSCertificate}),
		TimeScale: n.cfg.TimeScale, Log: n.log,
	})
}

// serve serves machines until ctx is done, the node loses its address, or the parent process exits.
func (n *nodeNetboot) serve(ctx context.Context, parent net.Conn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	api, err := dialBootProxy(parent, cancel)
	if err != nil {
		return n.fail(ctx, err)
	}
	defer api.Close()
	s, err := netboot.Open(netboot.Config{
		Address: n.cfg.Netboot, Image: filepath.Join(n.medium, nodedisk.BootDir), IPXE: n.ipxe, Log: n.log,
		Describe: func(ctx context.Context) (netboot.Cluster, error) {
			return rejoin.Describe(ctx, v1.NewMachineServiceClient(api))
		},
		Ask: func(ctx context.Context, r netboot.Request) (netboot.Answer, error) {
			return RequestBootInstructions(ctx, v1.NewMachineServiceClient(api), r)
		},
	})
	switch kind := errs.KindOf(err); kind {
	case errs.NotFound, errs.Corrupt: // replace the hint, which is meant for `runink netboot` on a separate host
		err = errs.E(kind, "serve this node's boot image", "%w", err).WithHint("boot this node from an intact medium with the metal image, or reinstall it")
	}
	if err != nil {
		return n.fail(ctx, err)
	}
	// This is the last step that requires root.
	n.report(nodecfg.Status{State: nodecfg.StateReady, Message: "serving machines on the network of " + n.cfg.Netboot.String() + " with this node's image"})
	if err := confine.SwitchUser(n.childID); err != nil {
		return errs.E(errs.Internal, "confine the netboot service", "%w", err)
	}
	return s.Serve(ctx)
}

// addressPollInterval is how often the service checks for the node's address. addressGrace, which is multiplied by
// the time scale, is how long the address may be missing before that counts as a failure.
const (
	addressPollInterval = time.Second
	addressGrace        = time.Minute
)

// awaitAddress waits until the node has its netboot address. At first, it reports that the service is waiting. If
// the address is still missing after addressGrace, it reports a failure, which the agent forwards to the cluster
// (see netbootFailures).
func (n *nodeNetboot) awaitAddress(ctx context.Context) error {
	report := func(state nodecfg.State) {
		n.report(nodecfg.Status{
			State: state, Message: n.cfg.Netboot.String() + " is not yet an address of this node",
			Hint: "assign that address with runink.ip or a static DHCP lease, or set runink.netboot to another address",
		})
	}
	tick := time.NewTicker(addressPollInterval)
	defer tick.Stop()
	failed := false
	graceExpired := time.After(n.cfg.TimeScale.Apply(addressGrace))
	for first := true; ; first = false {
		if nic, err := netboot.InterfaceOf(n.cfg.Netboot); err == nil {
			n.log.Info("netboot address is assigned", "address", n.cfg.Netboot, "interface", nic.Name)
			if failed { // clear the failure, so that it is not mistaken for the cause of a later problem
				n.report(nodecfg.Status{State: nodecfg.StateWaiting, Message: "address assigned, starting to serve"})
			}
			return nil
		}
		if first {
			report(nodecfg.StateWaiting)
		}
		select {
		case <-tick.C:
		case <-graceExpired:
			failed = true
			report(nodecfg.StateFailed)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// netbootFailures returns a message if the node's netboot service has failed. The agent includes it in the status
// that it reports to the cluster. The result is nil if the service is working or is not configured.
func netbootFailures(cfg nodecfg.Config, statusDir string) []string {
	if !cfg.Netboot.IsValid() {
		return nil
	}
	s, err := nodecfg.ReadStatus(statusDir, "netboot")
	switch {
	case errors.Is(err, errs.NotFound):
		return nil // the service has not started yet
	case err != nil:
		return []string{"network boot: " + err.Error()}
	case s.State != nodecfg.StateFailed:
		return nil
	}
	return []string{"network boot: " + s.Message}
}
