package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/netpol"
)

// hostFlags holds the flags of `runink join` that apply only to an ordinary host.
type hostFlags struct {
	units, printUnits, unenforced, submitOnly bool
	engine                                    string
}

func (h *hostFlags) add(c *cobra.Command) {
	fl := c.Flags()
	fl.BoolVar(&h.units, "units", true, "on an ordinary host: check the host, then install and start the systemd units; if false, only obtain or renew the certificate")
	fl.BoolVar(&h.printUnits, "print-units", false, "print the units that would be installed, without changing anything")
	fl.BoolVar(&h.unenforced, "unenforced", false, "join even if the kernel has no WireGuard; connected slices are then placed here only if they all run on this node")
	fl.BoolVar(&h.submitOnly, "submit-only", false, "join as a login node that serves the Slurm commands and runs no work; this needs neither cgroup v2 nor a recent kernel")
	fl.StringVar(&h.engine, "engine", "", "path of the built-in engine, which runs bundles of built-in steps; its network variant must be at "+
		"the same path plus -net (default: the engine installed with this binary)")
}

// options returns the settings for the systemd units. It does not validate the binaries. checkHost must do that
// before the units are installed, because the units run the binaries as root.
func (h *hostFlags) options(f *nodeFlags, role nodecfg.Role, timeScale retry.Scale) (host.UnitOptions, error) {
	o := host.UnitOptions{Advertise: f.advertise, Unenforced: h.unenforced, SubmitOnly: h.submitOnly, Control: role.Control(), TimeScale: timeScale}
	self, err := os.Executable()
	if err == nil {
		o.Binary, err = filepath.EvalSymlinks(self)
	}
	if err != nil {
		return o, errs.E(errs.Internal, "join", "locate this binary: %w", err)
	}
	o.Engine = h.engine
	if o.Engine == "" {
		o.Engine = release.EngineOf(o.Binary)
	}
	if o.Engine, err = filepath.Abs(o.Engine); err != nil {
		return o, errs.E(errs.Invalid, "join", "%w", err).WithField("--engine")
	}
	return o, nil
}

// restoreSaved sets each omitted flag to the value that an earlier join saved in file. A join with --node specifies
// the complete configuration, so nothing is restored in that case.
func (h *hostFlags) restoreSaved(c *cobra.Command, f *nodeFlags, file string) error {
	if f.cfg.Node != "" {
		return nil
	}
	saved, err := nodecfg.LoadHostJoin(file)
	if errors.Is(err, errs.NotFound) {
		return nil // this is the first join
	}
	if err != nil {
		return errs.E(errs.KindOf(err), "join", "%w", err).WithHint("remove %s, and pass --advertise, --engine and --unenforced again", file)
	}
	isSet := c.Flags().Changed
	if !isSet("advertise") {
		f.advertise = saved.Advertise
	}
	if !isSet("engine") {
		h.engine = saved.Engine
	}
	if !isSet("unenforced") {
		h.unenforced = saved.Unenforced
	}
	if !isSet("submit-only") {
		h.submitOnly = saved.SubmitOnly
	}
	return nil
}

// toSave returns the settings that restoreSaved restores on the next join. o holds the engine's absolute path.
func (h *hostFlags) toSave(o host.UnitOptions) nodecfg.HostJoin {
	j := nodecfg.HostJoin{Advertise: o.Advertise, Unenforced: h.unenforced, SubmitOnly: h.submitOnly}
	if h.engine != "" {
		j.Engine = o.Engine
	}
	return j
}

func (h *hostFlags) print(c *cobra.Command, f *nodeFlags) error {
	switch err := h.restoreSaved(c, f, nodecfg.HostJoinFile); {
	case errors.Is(err, fs.ErrPermission): // only root can read the saved settings, but any user may print the units
		fmt.Fprintf(c.ErrOrStderr(), "this user cannot read the settings of the earlier join (%s), so these units reflect only the given flags\n", nodecfg.HostJoinFile)
	case err != nil:
		return err
	}
	role := nodecfg.Role(f.role)
	if !c.Flags().Changed("role") && host.LocalSystemd().IsControlNode() {
		role = nodecfg.RoleControl
	}
	o, err := h.options(f, role, f.cfg.TimeScale)
	if err != nil {
		return err
	}
	for i, u := range host.Units(o) {
		if i > 0 {
			fmt.Fprintln(c.OutOrStdout())
		}
		fmt.Fprintf(c.OutOrStdout(), "# %s\n%s", filepath.Join(host.UnitDir, u.Name), u.Text)
	}
	return nil
}

// joinHost turns an ordinary host into a node. It checks the host, joins the cluster, installs the units, and waits
// until the node is ready.
func joinHost(c *cobra.Command, f *nodeFlags, h *hostFlags) error {
	const op = "join"
	cfg, err := f.loadHost()
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return errs.E(errs.Denied, op, "this user is not root").WithHint("run sudo --preserve-env=RUNINK_TOKEN runink join …; to obtain only the certificate, without starting the node's processes, add --units=false")
	}
	if !cfg.Role.Worker() {
		return errs.E(errs.Invalid, op, "an ordinary host cannot have only the role %s, because it needs an agent for upgrades", cfg.Role).WithField("--role").
			WithHint("use --role control+worker, and run `runink node drain` to keep work off the node")
	}
	if f.stateDir != nodecfg.StateDir {
		return errs.E(errs.Invalid, op, "the systemd units always keep their state in %s", nodecfg.StateDir).WithField("--state-dir").WithHint("omit the flag, or make %s a mount point", nodecfg.StateDir)
	}
	if err := h.restoreSaved(c, f, nodecfg.HostJoinFile); err != nil {
		return err
	}
	o, err := h.options(f, cfg.Role, cfg.TimeScale)
	if err != nil {
		return err
	}
	if o.SubmitOnly && o.Control {
		return errs.E(errs.Invalid, op, "a control node cannot be submit-only").WithField("--submit-only").WithHint("use --role worker")
	}
	if systemd := host.LocalSystemd(); o.SubmitOnly && systemd.Installed() && !systemd.IsSubmitOnly() {
		return errs.E(errs.Conflict, op, "this host already runs work").WithField("--submit-only").WithHint("drain the node, and run `runink leave` first")
	}
	if err := checkHost(o, h.unenforced); err != nil {
		return err
	}
	// The steps from here on modify the host.
	err = ensureJoined(c, f, cfg)
	bootstrapping := errors.Is(err, apiclient.ErrAwaitsBootstrap)
	if err != nil && !bootstrapping {
		return err
	}
	// The host is now a node and keeps its key even if a later step fails. The next join continues from here.
	cfg.Token = "" // already consumed, and of no further use
	if err := errors.Join(nodecfg.Save(nodecfg.HostConfig, cfg), nodecfg.SaveHostJoin(nodecfg.HostJoinFile, h.toSave(o))); err != nil {
		return err
	}
	actions, err := host.LocalSystemd().Install(c.Context(), host.Units(o))
	if err != nil {
		return err
	}
	out := c.OutOrStdout()
	for _, line := range actions {
		fmt.Fprintln(out, line)
	}
	if len(actions) == 0 {
		fmt.Fprintln(out, "the units are already installed")
	}
	if !o.SubmitOnly {
		for _, problem := range host.UnenforcedGuarantees("/", host.ClockSynchronized()) {
			fmt.Fprintf(out, "not enforced: %s\n  to fix: %s\n", problem.Message, problem.Hint)
		}
	}
	if bootstrapping {
		return awaitOperator(c.Context(), out, cfg, f.addresses(cfg, slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil)))())
	}
	if _, err := awaitState(c.Context(), cfg, "agent", func(s nodecfg.Status) bool { return s.State == nodecfg.StateReady }); err != nil {
		return err
	}
	fmt.Fprintf(out, "node %s is ready\n", cfg.Node)
	if o.SubmitOnly {
		fmt.Fprintf(out, "to let its users submit jobs, run as an operator: runink node label %s submit-host=true\n", cfg.Node)
	}
	return nil
}

// awaitOperator waits until the server of a cluster's first node is listening, and prints the command that
// bootstraps the cluster.
func awaitOperator(ctx context.Context, out io.Writer, cfg nodecfg.Config, addresses []netip.Addr) error {
	s, err := awaitState(ctx, cfg, "server", func(s nodecfg.Status) bool { return s.State == nodecfg.StateWaiting })
	if err != nil {
		return err
	}
	address := "ADDRESS"
	if len(addresses) > 0 {
		address = addresses[0].String()
	}
	fmt.Fprintf(out, "node %s is waiting for its operator. On the machine where you ran `runink cluster init`, bootstrap the cluster with:\n\n  "+
		"runink cluster bootstrap --node %[1]s --address %s --fingerprint %s\n",
		cfg.Node, address, s.Detail[nodecfg.DetailFingerprint])
	return nil
}

// loadHost is like load, for an ordinary host. Without flags, it returns the configuration that an earlier join
// saved.
func (f *nodeFlags) loadHost() (nodecfg.Config, error) {
	if f.cfg.Node == "" && f.config == nodecfg.ConfigFile {
		return loadNode(nodecfg.HostConfig, "on an ordinary host that is not a node yet, pass --node, --cluster, --role, --join and --ca")
	}
	cfg, _, err := f.load()
	return cfg, err
}

// checkHost returns an error if the host cannot provide a node's guarantees. It does not modify the host.
func checkHost(o host.UnitOptions, unenforced bool) error {
	const op = "join"
	programs := []string{o.Binary, o.Engine, nodecfg.NetEngine(o.Engine)}
	problems, _ := host.SecurityModules("/", programs)
	if o.SubmitOnly {
		problems = append(problems, host.SubmitOnlyProblems("/")...)
	} else {
		problems = append(problems, host.BlockingProblems("/")...)
	}
	for _, p := range programs {
		if err := host.CheckProgram(p); err != nil {
			problem := host.Problem{Name: "programs", Message: err.Error(), Hint: errs.HintOf(err)}
			problems = slicesx.AppendNew(problems, problem) // the binaries usually share a directory, and therefore have the same problem
		}
	}
	if len(problems) == 0 && !o.SubmitOnly { // otherwise, the probe may report the same problem in different words
		net, err := netpol.Probe()
		switch {
		case err != nil:
			problems = append(problems, host.Problem{Name: "network", Message: err.Error(), Hint: errs.HintOf(err)})
		case net.NFTables != nil:
			problems = append(problems, host.Problem{Name: "nftables", Message: "the kernel has no nftables: " + net.NFTables.Error(), Hint: "modprobe nf_tables"})
		case net.WireGuard != nil && !unenforced:
			problems = append(problems, host.Problem{
				Name: "WireGuard", Message: "links to other nodes would not be encrypted: " + net.WireGuard.Error(),
				Hint: "run modprobe wireguard, or pass --unenforced, in which case connected slices are placed here only if they all run on this node",
			})
		}
	}
	if len(problems) == 0 {
		return nil
	}
	hint := problems[0].Hint
	if !o.SubmitOnly && !o.Control && slices.Contains(host.BlockingProblems("/"), problems[0]) && len(host.SubmitOnlyProblems("/")) == 0 {
		hint += "; for a login node, add --submit-only"
	}
	return errs.E(errs.Unavailable, op, "this host cannot be a node: %s", strings.Join(host.Messages(problems), "; ")).WithHint("%s. Nothing was changed", hint)
}

// ensureJoined obtains this host's certificate, or verifies that it already has one. If the cluster rejects the
// host, ensureJoined removes the files that it created.
func ensureJoined(c *cobra.Command, f *nodeFlags, cfg nodecfg.Config) error {
	log := slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil))
	o := f.joinOptions(cfg, log)
	undo := func() error { return nil }
	if !exists(nodecfg.StateDir) {
		undo = func() error { return os.RemoveAll(nodecfg.StateDir) }
	} else if !exists(nodecfg.NodeDir) {
		undo = func() error { return os.RemoveAll(nodecfg.NodeDir) }
	}
	if err := os.MkdirAll(nodecfg.StateDir, 0o700); err != nil {
		return errs.E(errs.Unavailable, "join", "%w", err)
	}
	// The directory holds the node's key, so restrict its mode even if it already existed, for example as a mount
	// point.
	if err := os.Chmod(nodecfg.StateDir, 0o700); err != nil {
		return errs.E(errs.Unavailable, "join", "%w", err)
	}
	m, err := apiclient.Join(c.Context(), o)
	switch {
	case err == nil:
		fmt.Fprintf(c.OutOrStdout(), "node %s is a member of cluster %s (%s), prefix %s\n", m.Node, m.Cluster, m.ClusterID, m.Prefix)
		return nil
	case errors.Is(err, apiclient.ErrAwaitsBootstrap):
		return err
	case errors.Is(err, errs.Unavailable), errors.Is(err, errs.Timeout), c.Context().Err() != nil:
		// Keep the node's key, because the cluster may already have consumed the token for it. A retry with the same
		// token and key can then still succeed.
		if _, kerr := os.Stat(o.NodeDir.Path("key.pem")); kerr == nil {
			return errs.E(errs.KindOf(err), "", "%w", err).WithHint("run the command again when a control node is reachable; this host's key is kept in %s (`runink leave --purge` removes it)", nodecfg.NodeDir)
		}
	}
	return errors.Join(err, undo())
}

// readyTimeout limits how long join waits for the node to become ready. It is multiplied by the time scale.
const readyTimeout = 60 * time.Second

// awaitState waits until a component's reported status satisfies wanted.
func awaitState(ctx context.Context, cfg nodecfg.Config, component string, wanted func(nodecfg.Status) bool) (nodecfg.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.TimeScale.Apply(readyTimeout))
	defer cancel()
	lastStatus := "no status has been reported yet"
	for {
		s, err := nodecfg.ReadStatus(nodecfg.StatusDir, component)
		switch {
		case err == nil && wanted(s):
			return s, nil
		case err == nil:
			lastStatus = string(s.State) + ", " + s.Message
		case !errors.Is(err, errs.NotFound):
			return s, err
		}
		if retry.Sleep(ctx, 200*time.Millisecond) != nil {
			return s, errs.E(errs.Timeout, "join", "the units are installed and started, but the %s is not ready: %s", component, lastStatus).
				WithHint("the service keeps retrying; check its progress with systemctl status 'runink-*'")
		}
	}
}
