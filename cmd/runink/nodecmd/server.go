package nodecmd

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/runink/runink/agent/hardware"
	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/heap"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/slice/keeper"
)

func newServerCmd() *cobra.Command {
	var f nodeFlags
	var oneNode, onHost bool
	var engine string
	c := &cobra.Command{
		Use:   "server",
		Short: "Run a control-plane replica (started by PID 1 or systemd)",
		Example: `  runink server --cluster prod --node n1 --role control --ca sha256:… --operator sha256:… \
    --state-dir /var/lib/runink`,
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			defer heap.Floor(heap.Server)()
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			cfg, appliance, err := f.load()
			if err != nil {
				return err
			}
			total, err := hardware.TotalMemory(os.DirFS("/"))
			if err != nil {
				return err
			}
			defer heap.Ceiling(heapAllowance(cfg.Role, total))()
			self, err := os.Executable()
			if err != nil {
				return err
			}
			report := f.statusReporter("server", log)
			o := apiserver.Options{
				Config: cfg, NodeDir: f.nodeDir(), BarnDir: f.path(nodecfg.BarnDir), BlobDir: f.path(nodecfg.BlobDir),
				KEKFile: f.path(nodecfg.KEKFile), Listen: f.listen, RaftListen: f.raftListen,
				Addresses: f.addresses(cfg, log), OnNeighbours: func(all []string) error { return saveNeighbours(f.nodeDir(), all) },
				OneNode: oneNode, Status: report, Log: log, OnTrial: mayRollBack(f.path(nodecfg.UpgradeFile)),
				Image: imageInfo(log).Version, Engine: nodecfg.NetEngine(cmp.Or(engine, release.EngineOf(self))),
			}
			if onHost {
				o.ClockConfirmed = host.ClockSynchronized
			} else if appliance {
				clock := nodeclock.NodeFiles()
				o.SetClock, o.CertificateTime = setClock(nodeclock.Operator, true), clock.CertificateClock()
				o.ClusterTime, o.ClockConfirmed = clusterTime(log), clock.Confirmed
				o.AgentReceivesTime = func() bool {
					r, ok, err := clock.LoadReading()
					return err == nil && ok && nodeclock.Machine{}.Boot()-r.Boot < cfg.TimeScale.Apply(timeStaleAfter)
				}
			}
			if appliance && !onHost && o.Image != "" && !cfg.Role.Worker() && keeper.OnAppliance() {
				o.Programs = newBootedImage(cfg, o.Image, log)
				if o.BootID, err = hardware.BootID(); err != nil {
					return err
				}
			}
			if err := apiserver.Run(c.Context(), o); err != nil {
				report(nodecfg.Failed(err))
				return err
			}
			return nil
		},
	}
	f.add(c)
	c.Flags().BoolVar(&oneNode, "one-node", false, "run a single-node cluster for development; slices that request a dedicated node share this one, and their runs report that")
	c.Flags().BoolVar(&onHost, "host", false, "run on an ordinary host, which manages its own clock")
	c.Flags().StringVar(&engine, "engine", "", "path of the built-in engine; its network variant must be at the same path plus -net (default: the engine installed with this binary)")
	c.AddCommand(newRecoverKEKCmd())
	return c
}

// newRecoverKEKCmd returns the command that restores the key-encryption key on a control node's disk from the
// operator's recovery copy.
func newRecoverKEKCmd() *cobra.Command {
	var path string
	c := &cobra.Command{
		Use: "recover-kek", Short: "Restore the key-encryption key from a recovery copy on standard input", Args: cobra.NoArgs,
		Example: "  runink server recover-kek < recovery-key.txt",
		RunE: func(c *cobra.Command, _ []string) error {
			data, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 4096))
			if err != nil {
				return errs.E(errs.Internal, "recover key", "%w", err)
			}
			kek, err := seal.RecoveryKEK(string(data))
			if err != nil {
				return err
			}
			if _, err := os.Stat(path); err == nil {
				return errs.E(errs.Exists, "recover key", "%s already exists", path).WithHint("move the existing file elsewhere first")
			}
			if err := seal.SaveRing(path, kek); err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "%s now holds key %s\n", path, kek.ID())
			return nil
		},
	}
	c.Flags().StringVar(&path, "file", nodecfg.KEKFile, "file to write the key to")
	return c
}

// heapAllowance returns how much memory the server may use before it collects garbage more often to save some. On a
// worker, all but the node's reserve belongs to slices.
func heapAllowance(role nodecfg.Role, total int64) int64 {
	if role.Worker() {
		return nodecfg.Reserve(total) / 2
	}
	return total / 4
}
