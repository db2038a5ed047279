package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/bootstrap"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

func newClusterCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Bootstrap, inspect, configure and back up a cluster",
		Example: `  runink cluster init prod
  runink cluster bootstrap --node n1 --address 10.0.0.11 --fingerprint sha256:3f…
  runink cluster status`,
	}
	addClientFlags(c)
	c.AddCommand(
		newClusterInitCmd(), newClusterBootstrapCmd(), newClusterStatusCmd(), newClusterMembersCmd(), newClusterQuorumCmd(), newClusterRebuildCmd(),
		newClusterRemoveMemberCmd(), newClusterTransferCmd(), newClusterSnapshotCmd(), newClusterRestoreCmd(), newClusterRecoverCmd(),
		newClusterRetentionCmd(), newClusterAddressCmd(), newClusterTracesCmd(), newClusterStoreCmd(), newClusterBackupsCmd(), newClusterLogsCmd(), newClusterRotateCmd(),
		newClusterExportCmd(), newClusterDiffCmd(), newClusterApplyCmd(), newClusterSchemaCmd(),
	)
	return c
}

func newClusterInitCmd() *cobra.Command {
	var operator string
	var again bool
	var timeScale retry.Scale
	var nodeAddresses map[string]string
	c := &cobra.Command{
		Use:   "init NAME",
		Short: "Generate the root CA and operator credentials for a new cluster",
		Long: `Generate the root CA and the operator key for a new cluster. Both stay on this machine, in
~/.config/runink/NAME, and no other machine is contacted. Next, boot the first node with the kernel
arguments that this command prints, and run "runink cluster bootstrap".

With --again, generate nothing and print the kernel arguments of a cluster that was created on this
machine. If a cluster loses all of its control nodes, boot the replacement with the same arguments.`,
		Example: "  runink cluster init prod\n  runink cluster init prod --again",
		Args:    exactArgs(1, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if again {
				return reprintFirstNode(c, args[0])
			}
			return clusterInit(c, args[0], operator, timeScale, nodeAddresses)
		},
	}
	c.Flags().BoolVar(&again, "again", false, "only print the first control node's kernel arguments again")
	c.Flags().StringToStringVar(&nodeAddresses, "reach", nil, "address at which this machine reaches a control node, if it differs from the node's own address (NODE=HOST:PORT)")
	addOutputFlag(c)
	c.Flags().StringVar(&operator, "operator", userName(), "operator name for the audit log")
	c.Flags().Float64Var((*float64)(&timeScale), "timescale", 1, "multiplier for all timeouts, for emulated machines")
	for _, flagName := range []string{"reach", "operator", "timescale"} {
		c.MarkFlagsMutuallyExclusive("again", flagName)
	}
	return c
}

func userName() string {
	if u := os.Getenv("USER"); u != "" && plan.IsDNSLabel(u) {
		return u
	}
	return "operator"
}

// checkDNSLabel rejects the name of a cluster or an operator if it cannot be used in a certificate.
func checkDNSLabel(op, name, field string) error {
	if !plan.IsDNSLabel(name) {
		return errs.E(errs.Invalid, op, "%q is not a DNS label", name).WithField(field).WithHint("use 1 to 63 characters from a-z, 0-9 and -")
	}
	return nil
}

func clusterInit(c *cobra.Command, name, operator string, timeScale retry.Scale, nodeAddresses map[string]string) error {
	const op = "cluster init"
	if err := cmp.Or(checkDNSLabel(op, name, "NAME"), checkDNSLabel(op, operator, "--operator")); err != nil {
		return err
	}
	cfg, err := clientconfig.Load()
	if err != nil {
		return err
	}
	ctx, err := bootstrap.Init(cfg, name, operator, timeScale, nodeAddresses)
	if err != nil {
		return err
	}
	return printFirstNode(c, ctx, func(w io.Writer, line string) {
		fmt.Fprintf(w, `Created the root CA of cluster %s in %s
Keep this directory safe: anyone who has root.key controls the cluster.

Boot the first control node with these kernel arguments:

  %s

The node stores the cluster state on the disk with serial number runink-state. If there is no such
disk, add runink.install=path:/dev/sda to store the state on a disk and also boot from it, or
runink.state=path:/dev/sdb to store only the state.

Or run this as root on a systemd host that has runink installed:

  %s

When the node shows its fingerprint, run:

  runink cluster bootstrap --node n1 --address ADDRESS --fingerprint FINGERPRINT
`, name, cfg.File(name, ""), line, joinCommand(line))
	})
}

func reprintFirstNode(c *cobra.Command, name string) error {
	cfg, err := clientconfig.Load()
	if err != nil {
		return err
	}
	ctx := cfg.Contexts[name]
	if ctx == nil || ctx.Operator == "" {
		return errs.E(errs.NotFound, "cluster init", "%s has no operator credentials for cluster %q", cfg.Path, name).WithField("NAME").
			WithHint("run the command on the machine where the cluster was created; `runink context list` shows the clusters configured here")
	}
	return printFirstNode(c, ctx, func(w io.Writer, line string) { fmt.Fprintln(w, line) })
}

// printFirstNode prints the kernel arguments of a cluster's first control node. printText formats them for table
// output.
func printFirstNode(c *cobra.Command, ctx *clientconfig.Context, printText func(w io.Writer, line string)) error {
	line := fmt.Sprintf("runink.cluster=%s runink.node=n1 runink.role=control+worker runink.ca=%s runink.operator=%s", ctx.Cluster, ctx.CA, ctx.Operator)
	if ctx.TimeScale > 0 && ctx.TimeScale != 1 {
		line += fmt.Sprintf(" runink.timescale=%g", ctx.TimeScale)
	}
	return emitJSON(c, map[string]string{"cluster": ctx.Cluster, "ca": ctx.CA, "operator": ctx.Operator, "command_line": line}, func(w io.Writer) { printText(w, line) })
}

func newClusterBootstrapCmd() *cobra.Command {
	var node, fingerprint string
	var force bool
	var recovery recoveryFlags
	c := &cobra.Command{
		Use:   "bootstrap --node NAME --address HOST",
		Short: "Bootstrap the cluster on its first control node",
		Long: `Bootstrap the cluster on its first control node. The node shows its key fingerprint on its console;
confirm the fingerprint when prompted, or pass it with --fingerprint. This machine then signs the node's
intermediate CA with the root CA and sends the certificate to the node. A cluster is bootstrapped only
once: other nodes join with tokens, and so does this node if its disk is ever wiped.

The command prints the recovery key, a copy of the key-encryption key, only once. Store it offline.

With --from, recover a cluster that has lost all of its control nodes. The new node takes over the
cluster ID, certificates, keys, herds, secrets and runs from the backup. Workers whose disks are intact
rejoin automatically once they reach a control node at a known address. Do not boot the previous control
nodes with their old disks.

Credentials that were revoked after the backup was taken become valid again. Review the output of
"runink cluster snapshot inspect FILE" and exclude anything that is no longer trusted with
--without-key, --without-node and --without-operator. After the recovery, you can only revoke them.`,
		Example: `  runink cluster bootstrap --node n1 --address 10.0.0.11 --fingerprint sha256:3f…
  runink cluster bootstrap --node n1 --address 10.0.0.11 --fingerprint sha256:3f… --from prod.barn --recovery-key @recovery.txt`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return clusterBootstrap(c, node, fingerprint, force, &recovery)
		},
	}
	c.Flags().StringVar(&node, "node", "n1", "node name")
	c.Flags().StringVar(&fingerprint, "fingerprint", "", "fingerprint of the node's key, as shown on its console")
	recovery.add(c)
	c.Flags().BoolVar(&force, "force", false, "bootstrap a new cluster even if this root CA already has one (the context loses access to the old cluster)")
	return c
}

func clusterBootstrap(c *cobra.Command, node, fingerprint string, force bool, flags *recoveryFlags) error {
	const op = "cluster bootstrap"
	recovery, err := flags.open(c)
	if err != nil {
		return err
	}
	if recovery != nil {
		defer recovery.Backup.Close()
	}
	if fingerprint != "" && !nodecfg.IsPin(fingerprint) {
		return badFingerprint(op, "--fingerprint", fingerprint).
			WithHint("copy the full fingerprint from the console of %s, or omit the flag to confirm it interactively", node)
	}
	cc, err := loadContext(c)
	if err != nil {
		return err
	}
	addrs, err := addressesOf(c, cc.Context)
	if err != nil {
		return err
	}
	resp, err := bootstrap.Run(c.Context(), cc.cfg, cc.name, bootstrap.Options{
		Node: node, Addresses: addrs, Fingerprint: fingerprint, Force: force, Recovery: recovery, Log: clientLog(c),
		Confirm: func(addr string) (string, error) { return askFingerprint(c, node, addr) },
	})
	if err != nil {
		return err
	}
	if recovery != nil {
		return finishRecovery(c, cc, recovery, node)
	}
	printf(c, `Bootstrapped cluster %s on %s.
  id            %s
  recovery key  %s

The recovery key decrypts the cluster's secrets if every control node loses its copy of the key.
It is shown only once. Store it offline.

Add nodes with:  runink token create --node n2 --role control+worker
`, cc.Cluster, node, resp.GetClusterId(), resp.GetRecoveryKey())
	return nil
}

// askFingerprint shows the machine's key fingerprint and asks the operator to confirm it.
func askFingerprint(c *cobra.Command, node, addr string) (string, error) {
	const op = "cluster bootstrap"
	if st, err := os.Stdin.Stat(); err != nil || st.Mode()&os.ModeCharDevice == 0 {
		return "", errs.E(errs.Invalid, op, "a value is required when standard input is not a terminal").WithField("--fingerprint").
			WithHint("copy the fingerprint from the console of %s", node)
	}
	d := &tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"}, InsecureSkipVerify: true}} // used only to display the key
	ctx, cancel := context.WithTimeout(c.Context(), 20*time.Second)
	defer cancel()
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return "", errs.E(errs.Unavailable, op, "%w", err).WithField("--address").WithHint("check that the node is up and that the address is correct")
	}
	defer conn.Close()
	t, ok := conn.(*tls.Conn)
	if !ok || len(t.ConnectionState().PeerCertificates) == 0 {
		return "", errs.E(errs.Unauthenticated, op, "the machine did not present a certificate")
	}
	fp := pki.CertFingerprint(t.ConnectionState().PeerCertificates[0])
	printf(c, "The machine at %s has the key fingerprint\n\n  %s\n\nDoes the console of %s show the same fingerprint? [yes/no] ", addr, fp, node)
	line, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", errs.E(errs.Invalid, op, "%w", err)
	}
	if strings.TrimSpace(line) != "yes" {
		return "", errs.E(errs.Denied, op, "the fingerprint was not confirmed").WithHint("the connection may have been intercepted; nothing was sent")
	}
	return fp, nil
}

// describeVoters returns the number of voting control nodes and lists those that are unavailable.
func describeVoters(st *v1.ClusterStatusResponse) string {
	if unavailable := st.GetVotersAway(); len(unavailable) > 0 {
		return fmt.Sprintf("%d; unavailable: %s", st.GetVoters(), strings.Join(unavailable, ", "))
	}
	return fmt.Sprint(st.GetVoters())
}

// describeStateVersion describes the state version that control nodes may write. It also lists the nodes that must
// be upgraded before the cluster can use a newer version.
func describeStateVersion(st *v1.ClusterStatusResponse) string {
	currentVersion := st.GetStateVersion()
	if outdatedNodes := st.GetUpgradeFirst(); len(outdatedNodes) > 0 {
		return fmt.Sprintf("%d; %d once these nodes are upgraded and running: %s", currentVersion, st.GetNewestStateVersion(), strings.Join(outdatedNodes, ", "))
	}
	return fmt.Sprint(currentVersion)
}

// describeSealingKey describes the key that encrypts secrets.
func describeSealingKey(st *v1.ClusterStatusResponse) string {
	if old := st.GetFormerSealingKey(); old != "" {
		return fmt.Sprintf("sealed with key %s, which is replacing %s", st.GetSealingKey(), old)
	}
	return "sealed with key " + st.GetSealingKey()
}

func newClusterStatusCmd() *cobra.Command {
	var stale bool
	c := &cobra.Command{
		Use: "status", Short: "Show the leader, quorum and node count", Args: cobra.NoArgs,
		Example: "  runink cluster status\n  runink cluster status --stale -o json",
		RunE: withAPI(func(c *clusterCmd) error {
			req := &v1.ClusterStatusRequest{}
			if stale {
				req.Consistency = v1.Consistency_CONSISTENCY_STALE
			}
			st, err := v1.NewClusterServiceClient(c).Status(c.Context(), req)
			if err != nil {
				return err
			}
			if err := errors.Join(warnOfExpiry(c, time.Now()), updateTrust(c, st)); err != nil {
				return err
			}
			return emit(c, st, func(w io.Writer) {
				row(w, "cluster", st.GetName()+" ("+st.GetClusterId()+")")
				row(w, "leader", st.GetLeader())
				row(w, "voters", describeVoters(st))
				row(w, "nodes", fmt.Sprintf("%d, %d ready", st.GetNodes(), st.GetNodesReady()))
				row(w, "applied", fmt.Sprintf("%d in term %d, answered by %s", st.GetApplied(), st.GetTerm(), st.GetAnsweredBy()))
				if e := st.GetLastEntry(); e != nil {
					row(w, "last entry", fmt.Sprintf("term %d, index %d", e.Term, e.Index))
				}
				optionalRow(w, "damaged", st.GetRebuilding())
				row(w, "keys at rest", st.GetKekProtection())
				row(w, "secrets", describeSealingKey(st))
				row(w, "state version", describeStateVersion(st))
			})
		}),
	}
	c.Flags().BoolVar(&stale, "stale", false, "allow a stale response from any control node instead of the leader")
	return withOutputFlag(c)
}

func newClusterMembersCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "members", Short: "List the control nodes in the quorum", Args: cobra.NoArgs,
		Example: "  runink cluster members",
		RunE: replyPrinter(v1.NewClusterServiceClient, v1.ClusterServiceClient.ListMembers, &v1.ListMembersRequest{},
			func(w io.Writer, resp *v1.ListMembersResponse) {
				row(w, "NODE", "ADDRESS", "VOTER", "LEADER", "REPLICA")
				for _, m := range resp.GetMembers() {
					row(w, m.GetNode(), m.GetAddress(), m.GetVoter(), m.GetLeader(), m.GetRaftId())
				}
			}),
	})
}

func newClusterRemoveMemberCmd() *cobra.Command {
	return &cobra.Command{
		Use: "remove-member NODE", Short: "Remove a control node from the quorum", Args: exactArgs(1, "NODE"),
		Long:    "Remove a control node from the quorum. The node remains in the cluster; use `runink node remove` to\nremove it completely.",
		Example: "  runink cluster remove-member n3",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewClusterServiceClient(c).RemoveMember, &v1.RemoveMemberRequest{Node: c.args[0]})
		}),
	}
}

func newClusterTransferCmd() *cobra.Command {
	return &cobra.Command{
		Use: "transfer-leadership [NODE]", Short: "Transfer leadership to another control node", Args: cobra.MaximumNArgs(1),
		Example: "  runink cluster transfer-leadership n2",
		RunE: withAPI(func(c *clusterCmd) error {
			req := &v1.TransferLeadershipRequest{}
			if len(c.args) > 0 {
				req.Node = c.args[0]
			}
			return invoke(c, v1.NewClusterServiceClient(c).TransferLeadership, req)
		}),
	}
}

// exactArgs is like cobra.ExactArgs but returns an errs.Invalid error that names the expected arguments.
func exactArgs(n int, names string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == n {
			return nil
		}
		return badUsage(c, "expected %s, got %d argument(s)", names, len(args))
	}
}

// atMostOneArg accepts no argument or one. what says in the error what that argument is.
func atMostOneArg(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) > 1 {
			return badUsage(c, "expected at most one %s", what)
		}
		return nil
	}
}
