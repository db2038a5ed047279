package nodecmd

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/slice/keeper"
)

func newJoinCmd() *cobra.Command {
	var f nodeFlags
	var h hostFlags
	c := &cobra.Command{
		Use:   "join",
		Short: "Join this machine to a cluster, or renew its certificate",
		Long: `Join this machine to a cluster as a node, using a token that the operator created for it. On an
appliance, PID 1 runs this command with values from the kernel command line. On an ordinary host,
pass the values as flags.

On an ordinary host, the command must run as root. It first checks that the host can provide a
node's guarantees, and exits without changing anything if it cannot. It then joins the cluster, and
installs and starts the systemd units for the agent, keeper and watchdog. With --role
control+worker, it also installs a server. The first node of a cluster uses --operator instead of a
token. The command is safe to run again: without flags, it reuses the previous settings and performs
only the missing steps. ` + "`runink leave`" + ` undoes it.

On a machine that is already a node, the command renews the certificate if it is due.`,
		Example: `  RUNINK_TOKEN=rt_… runink join --cluster prod --node n4 --role worker \
    --join 10.0.0.11:7460 --ca sha256:…
  runink join --print-units`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			if h.printUnits {
				return h.print(c, &f)
			}
			if h.units && !keeper.OnAppliance() {
				return joinHost(c, &f, &h)
			}
			cfg, appliance, err := f.load()
			if err != nil {
				return err
			}
			report := f.statusReporter("join", log)
			o := f.joinOptions(cfg, log)
			if appliance {
				o.SetClock, o.CertificateTime = setClock(nodeclock.Cluster, false), nodeclock.NodeFiles().CertificateClock()
				o.ClusterTime = clusterTime(log) // if the clock cannot be set back immediately, netd corrects it later
			}
			o.Attest = attester(o, report)
			if err := apiclient.DropRevoked(c.Context(), o); err != nil {
				report(nodecfg.Failed(err))
				return err
			}
			fp, err := keyFingerprint(o.NodeDir)
			if err != nil {
				return err
			}
			detail := map[string]string{nodecfg.DetailFingerprint: fp, nodecfg.DetailCluster: "joining"}
			report(nodecfg.Status{State: nodecfg.StateStarting, Message: "joining cluster " + cfg.Cluster, Detail: detail})
			m, err := apiclient.Join(c.Context(), o)
			switch {
			case errors.Is(err, apiclient.ErrAwaitsBootstrap):
				fmt.Fprintf(c.OutOrStdout(), "node %s is waiting for `runink cluster bootstrap`; its server handles the remaining steps\n", cfg.Node)
				return nil
			case err != nil:
				report(nodecfg.Status{State: nodecfg.StateFailed, Message: err.Error(), Hint: errs.HintOf(err), Detail: detail})
				return afterFailedJoin(c.Context(), o, err)
			}
			detail[nodecfg.DetailCluster] = "member"
			report(nodecfg.Status{State: nodecfg.StateReady, Message: "node of cluster " + m.Cluster, Detail: detail})
			fmt.Fprintf(c.OutOrStdout(), "node %s is a member of cluster %s (%s), prefix %s\n", m.Node, m.Cluster, m.ClusterID, m.Prefix)
			return nil
		},
	}
	f.add(c)
	h.add(c)
	return c
}

func keyFingerprint(dir pki.NodeDir) (string, error) {
	key, err := dir.Key()
	if err != nil {
		return "", err
	}
	return pki.Fingerprint(key.Public())
}

func (f *nodeFlags) joinOptions(cfg nodecfg.Config, log *slog.Logger) apiclient.JoinOptions {
	return apiclient.JoinOptions{
		Config: cfg, NodeDir: f.nodeDir(), KEKFile: f.path(nodecfg.KEKFile), Addresses: f.addresses(cfg, log),
		APIPort: nodecfg.PortOf(f.listen), RaftPort: nodecfg.PortOf(f.raftListen), Log: log, StateVersion: barn.StateVersion,
	}
}
