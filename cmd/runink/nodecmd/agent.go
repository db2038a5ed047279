package nodecmd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/runink/runink/agent"
	agentjob "github.com/runink/runink/agent/job"
	"github.com/runink/runink/agent/systems"
	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/heap"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/node/restart"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/slice/keeper"
)

type agentFlags struct {
	config, nodeDir, dir, keeper, engine, netFile, settings string
	exclusive, unenforced, host, jobs, submitOnly           bool
	hostSystem                                              bool
	ownUser                                                 uint32
	advertise                                               []string
}

func newAgentCmd() *cobra.Command {
	var f agentFlags
	c := &cobra.Command{
		Use:    "agent",
		Short:  "Run slices on this node (started by PID 1 or systemd)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(c *cobra.Command, _ []string) error { return runAgent(c.Context(), f) },
	}
	fl := c.Flags()
	fl.StringVar(&f.config, "config", nodecfg.ConfigFile, "node configuration written by PID 1")
	fl.StringVar(&f.nodeDir, "node-dir", nodecfg.NodeDir, "directory for the node's key and certificate")
	fl.StringVar(&f.dir, "dir", nodecfg.AgentDir, "directory for the cache, staging files and logs")
	fl.StringVar(&f.keeper, "keeper", nodecfg.KeeperSock, "path of the keeper's socket")
	fl.StringVar(&f.engine, "engine", release.EngineFile, "path of the built-in engine, which runs bundles of built-in steps; the variant that supports edges between nodes must be at the same path plus -net")
	fl.StringVar(&f.netFile, "net", nodecfg.NetFile, "file with the node's addresses, written by netd")
	fl.BoolVar(&f.exclusive, "exclusive-firewall", true, "use the network policy as the node's only firewall")
	fl.BoolVar(&f.host, "host", false, "run on an ordinary host under systemd: the host manages its own firewall, addresses and clock, and the agent reports any guarantee that it cannot enforce")
	fl.BoolVar(&f.jobs, "jobs", false, "run batch jobs and serve Slurm commands from local users, as --host does")
	fl.BoolVar(&f.submitOnly, "submit-only", false, "with --host or --jobs: serve the Slurm commands, and run no slices")
	fl.Uint32Var(&f.ownUser, "own-user", 0, "recorded `UID` that represents the user who runs this node, as under runink dev")
	fl.BoolVar(&f.hostSystem, "host-system", false, "run Python and exec steps that have no system with this machine's programs, as under runink dev")
	fl.StringVar(&f.settings, "settings", "/etc/runink", "directory with a host's GPU list and hooks")
	fl.StringSliceVar(&f.advertise, "advertise", nil, "with --host: addresses at which other machines can reach this one (default: those of its interfaces)")
	fl.BoolVar(&f.unenforced, "unenforced", false, "run even if the kernel has no WireGuard; connected slices are then placed here only if they all run on this node")
	return c
}

func runAgent(ctx context.Context, f agentFlags) error {
	defer heap.Floor(heap.Agent)()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	cfg, err := loadNode(f.config, "on other machines, run `runink join` first, and then pass the node's configuration file with --config")
	if err != nil {
		return err
	}
	dir := pki.NodeDir(f.nodeDir)
	member, err := awaitAdmission(ctx, dir, cfg, agentStatus(log))
	if err != nil {
		return err
	}
	prefix, err := netip.ParsePrefix(member.Prefix)
	if err != nil {
		return errs.E(errs.Corrupt, "start agent", "invalid node prefix: %w", err)
	}
	cluster, err := netip.ParsePrefix(member.ClusterPrefix)
	if err != nil {
		return errs.E(errs.Corrupt, "start agent", "invalid cluster prefix: %w", err)
	}
	clock := nodeclock.NodeFiles()
	certificateTime := clock.CertificateClock()
	onClusterTime, confirmed := clusterTime(log), clock.Confirmed
	if f.host {
		onClusterTime, confirmed = recordTime(clock, log), host.ClockSynchronized
	}
	sessions := &sessionTime{forward: onClusterTime}
	client := apiclient.Config{
		Addresses: controlAddresses(cfg), Store: dir,
		TLS:       pki.ClientTLS(pki.ClientOptions{Roots: dir.Roots, Trusts: dir.Trusts, Now: certificateTime, Certificate: dir.TLSCertificate}),
		TimeScale: cfg.TimeScale, Log: log, LongLived: true,
	}
	api, err := apiclient.New(client)
	if err != nil {
		return err
	}
	defer api.Close()
	var dialServer func() (*grpc.ClientConn, error)
	if cfg.Role.Control() { // a control node's first address is its own server
		dialServer = func() (*grpc.ClientConn, error) {
			return apiclient.Dial(client.Addresses[0], credentials.NewTLS(client.TLS), "", cfg.TimeScale)
		}
	}
	wgKey, err := dir.WireGuardKey()
	if err != nil {
		return err
	}
	addresses, notEnforced := f.agentAddresses(cfg, dir, log), func() []string { return nil }
	if f.host {
		notEnforced = func() []string { return host.Messages(host.UnenforcedGuarantees("/", host.ClockSynchronized())) }
	}
	renewal := earlyRenewal{dir: dir, log: log, due: make(chan struct{}, 1)}
	if err := renewal.onStart(); err != nil {
		return err
	}
	var programs restart.Programs
	identify := func(context.Context) {}
	if f.host {
		p, cancel := newHostPrograms(ctx, f.engine, cfg.TimeScale, log)
		defer cancel()
		programs, identify = p, p.identify
	}
	info := imageInfo(log)
	if info.Version != "" && keeper.OnAppliance() {
		programs = newBootedImage(cfg, info.Version, log)
	}
	relay, err := relayOf(os.Getenv(connector.EgressEnv))
	if err != nil {
		return errs.E(errs.Invalid, "start agent", "%s: %w", connector.EgressEnv, err)
	}
	// Metrics and systems (root file systems) are served only to cluster members: nodes, and operators with a client
	// certificate.
	mtls, peers := pki.MutualTLS(dir.Roots, func() (*tls.Certificate, error) { return dir.TLSCertificate() }, certificateTime,
		func(_ pki.Identity, chain []*x509.Certificate) error { return dir.Trusts(chain) })
	config := agent.Config{
		Jobs:     agentjob.Config{Host: f.host || f.jobs, OwnUser: f.ownUser, Hooks: !cfg.Role.Control(), Peers: peers},
		Settings: f.settings, HostSystem: f.hostSystem, Relay: relay, DialServer: dialServer, Certificates: func() (map[string]time.Time, error) { return certificateExpiries(dir) },
		Node: cfg.Node, Dir: f.dir, Engine: f.engine, Prefix: prefix, TimeScale: cfg.TimeScale,
		Version: buildinfo.Read().Version, Image: info.Version, Addresses: addresses,
		NotEnforced: notEnforced, Failing: func() []string { return netbootFailures(cfg, nodecfg.StatusDir) },
		API:            api,
		ClockConfirmed: confirmed, OnClusterTime: sessions.onReading, OnAuthorities: renewal.onCAGeneration, OnRefused: renewal.renew, Programs: programs, OnState: agentStatus(log), Log: log,
	}
	if _, err := os.Stat("/dev/loop-control"); err == nil && f.ownUser == 0 && (config.Jobs.Host || keeper.OnAppliance()) {
		config.Jobs.Systems = filepath.Join(nodecfg.RunDir, "systems")
	}
	if f.submitOnly {
		err = config.MakeSubmitOnly(wgKey)
	} else {
		err = f.connectToSlices(&config, agent.NetworkConfig{
			Node: cfg.Node, Key: wgKey, Prefix: prefix, Cluster: cluster, Exclusive: f.exclusive && !f.host, Netboot: cfg.Netboot, Unenforced: f.unenforced,
		})
	}
	if err != nil {
		return err
	}
	o := apiclient.JoinOptions{
		Config: cfg, NodeDir: dir, CertificateTime: certificateTime, ClusterTime: onClusterTime, ClockConfirmed: confirmed,
		Renewed: api.RefreshConnections, Due: renewal.due, Log: log,
	}
	worker, err := newRejoiner(o, config.Keeper)
	if err != nil {
		return err
	}
	worker.Join.Addresses = func() []netip.Addr { return nodecfg.ParseAddresses(addresses()) }
	worker.Join.Attest = attester(o, func(s nodecfg.Status) { log.Warn("attestation failed", "err", s.Message, "hint", s.Hint) })
	config.IsRevoked = worker.IsRevoked
	if cfg.Role.Control() {
		config.IsRevoked = o.IsRevoked
	}
	config.Jobs.Signer = cfg.Signer
	if keeper.OnAppliance() {
		config.Jobs.HookGroup, config.OnHealth = nodecfg.CgroupHooks, healthStatus(log)
		reportFailure(&config, nodecfg.RevocationStatus)
		reportFailure(&config, nodecfg.ScratchStatus)
		reportUnusedSubnet(&config, cfg.Subnet)
		if _, err := os.Stat(nodecfg.ScratchDir); err == nil {
			config.ScratchDir = nodecfg.ScratchDir
		}
		if err := reportDisk(&config); err != nil {
			return err
		}
		if config.Jobs.Kernel, err = systems.RunningKernel(); err != nil {
			return err
		}
		if cfg.Role.Control() && cfg.Signer == "" { // Unsigned extensions are not allowed on a control node, because a kernel module has full control of the machine.
			config.Jobs.Kernel.DisabledReason = "a control node loads extensions only if it boots with runink.signer"
		}
	}
	reportLowDisk(&config)
	a, err := agent.New(config)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", ":"+strconv.Itoa(nodecfg.PortMetrics))
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	if !cfg.Role.Control() { // on a control node, the server renews the certificate and compares clocks
		start := time.Now()
		g.Go(func() error { return worker.Watch(ctx, func() time.Duration { return sessions.silence(start) }) })
		g.Go(func() error { return apiclient.KeepRenewed(ctx, o) })
		g.Go(func() error {
			sessions.pollWhileStale(ctx, cfg.TimeScale, o.FetchClusterTime, log)
			return nil
		})
	}
	g.Go(func() error {
		identify(ctx)
		return nil
	})
	if config.Jobs.Enabled() {
		g.Go(func() error { return a.Jobs().Serve(ctx, job.Socket) })
		g.Go(func() error { return a.Jobs().ReportUsage(ctx) })
	}
	g.Go(func() error { return a.Run(ctx) })
	g.Go(func() error { return a.ServeMetrics(ctx, l, mtls) })
	return g.Wait()
}

// connectToSlices gives the agent the keeper and the network policy, which it needs to run slices.
func (f *agentFlags) connectToSlices(config *agent.Config, networkConfig agent.NetworkConfig) error {
	network, err := agent.OpenNetwork(networkConfig)
	if err != nil {
		return err
	}
	config.Keeper, config.Network, config.Health = keeper.NewClient(f.keeper), network, network.Check
	config.Jobs.OpenPorts, config.Jobs.OpenDaemonPorts = network.OpenPorts, network.OpenDaemonPorts
	return nil
}

// certificateExpiries returns the expiry time of the node's certificate, and the earliest expiry time of the CAs in
// its chain.
func certificateExpiries(dir pki.NodeDir) (map[string]time.Time, error) {
	chain, err := dir.Chain()
	if err != nil {
		return nil, err
	}
	expiries := map[string]time.Time{"node": chain[0].NotAfter}
	for _, c := range chain[1:] {
		if first, ok := expiries["authority"]; !ok || c.NotAfter.Before(first) {
			expiries["authority"] = c.NotAfter
		}
	}
	return expiries, nil
}

// relayOf returns the relay that opens outbound connections for this node. If fd is empty, it returns nil, and the
// node connects directly.
func relayOf(fd string) (*egress.Relay, error) {
	if fd == "" {
		return nil, nil
	}
	n, err := strconv.Atoi(fd)
	if err != nil {
		return nil, err
	}
	return egress.NewRelay(os.NewFile(uintptr(n), "relay"))
}

// awaitAdmission waits until the cluster has assigned this node its identity and network prefix. Having a
// certificate is not enough, because the first control node has one before the cluster exists.
func awaitAdmission(ctx context.Context, dir pki.NodeDir, cfg nodecfg.Config, status func(state, message string)) (pki.Member, error) {
	diskless, err := isDiskless(dir)
	if err != nil {
		return pki.Member{}, err
	}
	readMember := func() (pki.Member, error) { return dir.MemberOf(cfg.Cluster, cfg.Node, cfg.CA) }
	if diskless { // This boot has created the identity, and the root in runink.ca may have been retired since.
		readMember = dir.Member
	}
	tick := time.NewTicker(cfg.TimeScale.Apply(100 * time.Millisecond))
	defer tick.Stop()
	for first := true; ; first = false {
		m, err := readMember()
		switch {
		case err == nil && m.Prefix != "":
			return m, nil
		case err != nil && !errors.Is(err, errs.NotFound):
			return m, err
		}
		if first {
			status("waiting", "for this node's admission to the cluster")
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return m, ctx.Err()
		}
	}
}

// controlAddresses returns the configured addresses in the order in which to try them: localhost on a control
// node, then the addresses from the command line.
func controlAddresses(cfg nodecfg.Config) []string {
	var out []string
	if cfg.Role.Control() {
		out = append(out, net.JoinHostPort("localhost", strconv.Itoa(nodecfg.PortAPI)))
	}
	return append(out, cfg.Join...)
}

// agentAddresses returns a function that lists the node's addresses as strings. The addresses that a host advertises
// may be host names.
func (f *agentFlags) agentAddresses(cfg nodecfg.Config, dir pki.NodeDir, log *slog.Logger) func() []string {
	source := addressSource{dir: dir}
	if !f.host {
		source.netFile = f.netFile
	} else if len(f.advertise) > 0 {
		return func() []string { return f.advertise }
	}
	addresses := source.addresses(cfg, log)
	return func() (out []string) {
		for _, a := range addresses() {
			out = append(out, a.String())
		}
		return out
	}
}
