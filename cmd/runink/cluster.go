package main

import (
	"bufio"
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
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/pki"
)

func newClusterCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Found a cluster, see how it is, back it up",
		Example: `  runink cluster init prod
  runink cluster bootstrap --node n1 --address 10.0.0.11 --fingerprint sha256:3f…
  runink cluster status`,
	}
	addClientFlags(c)
	c.AddCommand(
		newClusterInitCmd(), newClusterBootstrapCmd(), newClusterStatusCmd(), newClusterMembersCmd(),
		newClusterRemoveMemberCmd(), newClusterTransferCmd(), newClusterSnapshotCmd(), newClusterRestoreCmd(), newClusterRetentionCmd(), newClusterAddressCmd(), newClusterTracesCmd(), newClusterStoreCmd(), newClusterLogsCmd(), newClusterRotateCmd(),
	)
	return c
}

func newClusterInitCmd() *cobra.Command {
	var operator string
	var again bool
	var timeScale float64
	var reach map[string]string
	c := &cobra.Command{
		Use:   "init NAME",
		Short: "Make the operator's root of a new cluster on this machine",
		Long: `Make the operator's root and the operator's own key of a new cluster. Both stay on this
machine, in ~/.config/runink/NAME. Nothing else is touched: machines are started with the
kernel command line that this prints, and the first of them is bootstrapped next.

With --again it makes nothing, and prints the command line of a cluster that was made here: a
cluster that lost every control node comes back on a machine with the same one.`,
		Example: "  runink cluster init prod\n  runink cluster init prod --again",
		Args:    exactArgs(1, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if again {
				return firstNodeAgain(c, args[0])
			}
			return clusterInit(c, args[0], operator, timeScale, reach)
		},
	}
	c.Flags().BoolVar(&again, "again", false, "make nothing; print the first control node's kernel command line again")
	c.Flags().StringToStringVar(&reach, "reach", nil, "NODE=HOST:PORT where a control node is reached from here, if not by its own address")
	addOutputFlag(c)
	c.Flags().StringVar(&operator, "operator", userName(), "name of the operator in the audit log")
	c.Flags().Float64Var(&timeScale, "timescale", 1, "multiplies every timeout; for emulated machines")
	for _, other := range []string{"reach", "operator", "timescale"} {
		c.MarkFlagsMutuallyExclusive("again", other)
	}
	return c
}

func userName() string {
	if u := os.Getenv("USER"); u != "" && dnsLabel(u) {
		return u
	}
	return "operator"
}

func dnsLabel(s string) bool {
	return len(s) <= 63 && s != "" && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789-") == "" && s[0] != '-' && s[len(s)-1] != '-'
}

// checkOperator refuses a name that a certificate cannot carry.
func checkOperator(op, name, field string) error {
	if !dnsLabel(name) {
		return errs.E(errs.Invalid, op, "%q is not a DNS label", name).WithField(field).WithHint("1 to 63 of a-z, 0-9 and -")
	}
	return nil
}

func clusterInit(c *cobra.Command, name, operator string, timeScale float64, reach map[string]string) error {
	const op = "cluster init"
	if !dnsLabel(name) {
		return errs.E(errs.Invalid, op, "%q is not a DNS label", name).WithField("NAME").WithHint("1 to 63 of a-z, 0-9 and -")
	}
	if err := checkOperator(op, operator, "--operator"); err != nil {
		return err
	}
	cfg, err := loadClientConfig()
	if err != nil {
		return err
	}
	if _, ok := cfg.Contexts[name]; ok {
		return errs.E(errs.Exists, op, "%s has a context %q already", cfg.path, name).WithField("NAME").
			WithHint("choose another name; --again prints the first node's kernel command line of that cluster")
	}
	if _, err := os.Stat(cfg.file(name, "root.key")); err == nil {
		return errs.E(errs.Exists, op, "%s exists", cfg.file(name, "root.key")).WithHint("move the folder away, if no cluster was made with it")
	}
	now := time.Now()
	root, err := pki.NewRoot(name, now)
	if err != nil {
		return err
	}
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	cert, err := root.IssueOperator(operator, key.Public(), now)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(cfg.file(name, ""), 0o700); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if err := pki.SaveKey(cfg.file(name, "root.key"), root.Key); err != nil {
		return err
	}
	if err := pki.SaveCerts(cfg.file(name, "root.crt"), root.Cert()); err != nil {
		return err
	}
	if err := pki.SaveKey(cfg.file(name, "operator.key"), key); err != nil {
		return err
	}
	if err := pki.SaveCerts(cfg.file(name, "operator.crt"), cert, root.Cert()); err != nil {
		return err
	}
	ctx := &clientContext{Cluster: name, CA: pki.CertFingerprint(root.Cert()), Operator: pki.CertFingerprint(cert), Nodes: reach}
	if timeScale != 1 {
		ctx.TimeScale = timeScale
	}
	cfg.Contexts[name] = ctx
	cfg.Current = name
	if err := cfg.save(); err != nil {
		return err
	}
	return printFirstNode(c, ctx, func(w io.Writer, line string) {
		fmt.Fprintf(w, `Made the root of cluster %s in %s
Keep that folder safe: who holds root.key owns the cluster.

Start the first control node with this on its kernel command line:

  %s

It keeps the cluster's state on the disk with serial runink-state. A machine that has none is
told its disk as well: runink.install=path:/dev/sda to boot from it, too, or
runink.state=path:/dev/sdb for the state alone.

Or type this as root on a host under systemd that has runink:

  %s

When the node shows a fingerprint:

  runink cluster bootstrap --node n1 --address ADDRESS --fingerprint FINGERPRINT
`, name, cfg.file(name, ""), line, joinCommand(line))
	})
}

func firstNodeAgain(c *cobra.Command, name string) error {
	cfg, err := loadClientConfig()
	if err != nil {
		return err
	}
	ctx := cfg.Contexts[name]
	if ctx == nil || ctx.Operator == "" {
		return errs.E(errs.NotFound, "cluster init", "%s has no cluster %q whose operator is here", cfg.path, name).WithField("NAME").
			WithHint("type it where the cluster was made; `runink context list` shows the clusters that are known here")
	}
	return printFirstNode(c, ctx, func(w io.Writer, line string) { fmt.Fprintln(w, line) })
}

// printFirstNode prints the kernel command line of a cluster's first control node, as text says it.
func printFirstNode(c *cobra.Command, ctx *clientContext, text func(w io.Writer, line string)) error {
	line := fmt.Sprintf("runink.cluster=%s runink.node=n1 runink.role=control+worker runink.ca=%s runink.operator=%s", ctx.Cluster, ctx.CA, ctx.Operator)
	if ctx.TimeScale > 0 && ctx.TimeScale != 1 {
		line += fmt.Sprintf(" runink.timescale=%g", ctx.TimeScale)
	}
	return emitJSON(c, map[string]string{"cluster": ctx.Cluster, "ca": ctx.CA, "operator": ctx.Operator, "command_line": line}, func(w io.Writer) { text(w, line) })
}

func newClusterBootstrapCmd() *cobra.Command {
	var node, fingerprint string
	var force bool
	var from fromBackup
	c := &cobra.Command{
		Use:   "bootstrap --node NAME --address HOST",
		Short: "Found the cluster on its first control node, once",
		Long: `Found the cluster on its first control node. The node shows the fingerprint of its key on
its console; compare it, or pass it with --fingerprint. This machine signs the node's
intermediate authority with the root and hands it over. That happens once in the life of a
cluster: other nodes join with tokens, and so does this one if its disk is ever emptied.

It prints the recovery copy of the key-encryption key, once. Keep it offline.

With --from it brings a cluster back whose control nodes are all lost: the new machine takes id,
certificates and keys of the cluster in the backup, and its herds, secrets and runs. Workers that
kept their disks come back by themselves, once they reach a control node at an address that they
know. The machines that were control nodes must not be started again with their old disks. What
was revoked after the backup was made comes back with it: look at the list that "runink cluster
snapshot inspect FILE" prints, and leave out what is not to be trusted any more with --without-key,
--without-node and --without-operator. Afterwards it can only be revoked.`,
		Example: `  runink cluster bootstrap --node n1 --address 10.0.0.11 --fingerprint sha256:3f…
  runink cluster bootstrap --node n1 --address 10.0.0.11 --fingerprint sha256:3f… --from prod.barn --recovery-key @recovery.txt`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return clusterBootstrap(c, node, fingerprint, force, &from)
		},
	}
	c.Flags().StringVar(&node, "node", "n1", "name of the node")
	c.Flags().StringVar(&fingerprint, "fingerprint", "", "fingerprint of the node's key, as its console shows it")
	from.add(c)
	c.Flags().BoolVar(&force, "force", false, "found another cluster although one was founded with this root: the old one is lost to this context")
	return c
}

func clusterBootstrap(c *cobra.Command, node, fingerprint string, force bool, from *fromBackup) error {
	const op = "cluster bootstrap"
	if err := from.read(); err != nil {
		return err
	}
	if fingerprint != "" && !nodecfg.IsPin(fingerprint) {
		return errs.E(errs.Invalid, op, "%q is not sha256: and 64 hexadecimal digits", fingerprint).WithField("--fingerprint").
			WithHint("copy it whole from the console of %s, or leave it out to be asked", node)
	}
	cfg, err := loadClientConfig()
	if err != nil {
		return err
	}
	name, cc, err := cfg.context(c)
	if err != nil {
		return err
	}
	if b := cc.Bootstrap; b != nil && b.ClusterID != "" && !force && !from.given() {
		return errs.E(errs.Conflict, op, "cluster %s was founded on node %s at %s", cc.Cluster, b.Node, b.Time.Local().Format(time.DateTime)).
			WithHint("a node whose disk was emptied joins again: runink token create --node %s --role control+worker; if every control node is lost, --from FILE brings the cluster back", node)
	}
	addrs, err := addressesOf(c, cc)
	if err != nil {
		return err
	}
	if len(addrs) != 1 {
		return errs.E(errs.Invalid, op, "%d addresses were given, and one is needed", len(addrs)).WithField("--address").WithHint("the address that the node's console shows")
	}
	rootKey, err := pki.LoadKey(cfg.file(name, "root.key"))
	if err != nil && !from.given() { // the cluster in the backup has its intermediate
		return errs.E(errs.KindOf(err), op, "%w", err).WithHint("bootstrap on the machine where `runink cluster init` was run")
	}
	rootCerts, err := pki.LoadCerts(cfg.file(name, "root.crt"))
	if err != nil {
		return err
	}
	operCerts, err := pki.LoadCerts(cfg.file(name, "operator.crt"))
	if err != nil {
		return err
	}
	if err := from.admits(pki.CertFingerprint(operCerts[0])); err != nil {
		return err
	}
	if rootKey == nil {
		if err := from.trusted(cfg.file(name, "")); err != nil {
			return err
		}
	}
	if fingerprint == "" {
		if fingerprint, err = askFingerprint(c, node, addrs[0]); err != nil {
			return err
		}
	}
	operator, err := cfg.operator(name)
	if err != nil {
		return err
	}
	client, err := apiclient.New(apiclient.Config{
		Addresses: addrs, TimeScale: cc.TimeScale, Log: clientLog(c),
		TLS: pki.ClientTLS(pki.ClientOptions{KeyPin: fingerprint, Certificate: operator}),
	})
	if err != nil {
		return err
	}
	defer client.Close()
	// Recorded first: if the answer is lost, the next try is the same request.
	again := cc.Bootstrap != nil && cc.Bootstrap.Node == node && cc.Bootstrap.From == from.sum
	if !again || force && cc.Bootstrap.ClusterID != "" {
		cc.Bootstrap = &bootstrapRecord{Node: node, RequestID: apiclient.NewRequestID(), Time: time.Now(), From: from.sum}
		if err := cfg.save(); err != nil {
			return err
		}
	}
	var former *pki.Authority
	if from.given() {
		if former, err = (&rootRotation{cfg: cfg, name: name}).load(rootFormer); err != nil {
			return err
		}
	}
	resp, err := apiclient.Bootstrap(c.Context(), client, apiclient.BootstrapOptions{
		Root: &pki.Authority{Key: rootKey, Chain: rootCerts[:1]}, Operator: operCerts[0],
		Cluster: cc.Cluster, Node: node, Fingerprint: fingerprint, RequestID: cc.Bootstrap.RequestID,
		Record: from.record, RecoveryKey: from.recovery, Chain: from.cluster.Chain, Former: former,
	})
	if err != nil {
		return err
	}
	cc.Bootstrap.ClusterID, cc.Bootstrap.Time = resp.GetClusterId(), time.Now()
	cc.Addresses = addrs
	if err := cfg.save(); err != nil {
		return err
	}
	if from.given() {
		return from.restore(c, cfg, name, cc, node)
	}
	fmt.Fprintf(c.OutOrStdout(), `Cluster %s is founded on %s.
  id            %s
  recovery key  %s

The recovery key opens the cluster's secrets if every control node loses its copy. It is
shown this once: keep it offline.

Add nodes with:  runink token create --node n2 --role control+worker
`, cc.Cluster, node, resp.GetClusterId(), resp.GetRecoveryKey())
	return nil
}

// askFingerprint shows the key the machine has and lets the operator compare.
func askFingerprint(c *cobra.Command, node, addr string) (string, error) {
	const op = "cluster bootstrap"
	if st, err := os.Stdin.Stat(); err != nil || st.Mode()&os.ModeCharDevice == 0 {
		return "", errs.E(errs.Invalid, op, "it is needed where nobody can be asked").WithField("--fingerprint").
			WithHint("the console of %s shows it", node)
	}
	d := &tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"}, InsecureSkipVerify: true}} // only to show the key
	ctx, cancel := context.WithTimeout(c.Context(), 20*time.Second)
	defer cancel()
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return "", errs.E(errs.Unavailable, op, "%w", err).WithField("--address").WithHint("is the node up, and is this its address?")
	}
	defer conn.Close()
	t, ok := conn.(*tls.Conn)
	if !ok || len(t.ConnectionState().PeerCertificates) == 0 {
		return "", errs.E(errs.Unauthenticated, op, "the machine shows no key")
	}
	fp := pki.CertFingerprint(t.ConnectionState().PeerCertificates[0])
	fmt.Fprintf(c.OutOrStdout(), "The machine at %s has the key\n\n  %s\n\nDoes the console of %s show the same? [yes/no] ", addr, fp, node)
	line, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", errs.E(errs.Invalid, op, "%w", err)
	}
	if strings.TrimSpace(line) != "yes" {
		return "", errs.E(errs.Denied, op, "the fingerprint was not confirmed").WithHint("somebody may be in between; nothing was sent")
	}
	return fp, nil
}

// voters says how many control nodes count for a majority, and which of them do not answer.
func voters(st *v1.ClusterStatusResponse) string {
	if away := st.GetVotersAway(); len(away) > 0 {
		return fmt.Sprintf("%d; away: %s", st.GetVoters(), strings.Join(away, ", "))
	}
	return fmt.Sprint(st.GetVoters())
}

// stateVersion says what the control nodes may write, and which of them keep it from rising.
func stateVersion(st *v1.ClusterStatusResponse) string {
	has := max(st.GetStateVersion(), 1) // a server that does not say is of the first release
	if older := st.GetUpgradeFirst(); len(older) > 0 {
		return fmt.Sprintf("%d; %d when these are upgraded and up: %s", has, st.GetNewestStateVersion(), strings.Join(older, ", "))
	}
	return fmt.Sprint(has)
}

// sealedBy says which key seals secrets.
func sealedBy(st *v1.ClusterStatusResponse) string {
	if old := st.GetFormerSealingKey(); old != "" {
		return fmt.Sprintf("sealed with key %s, which is taking the place of %s", st.GetSealingKey(), old)
	}
	return "sealed with key " + st.GetSealingKey()
}

func newClusterStatusCmd() *cobra.Command {
	var stale bool
	c := &cobra.Command{
		Use: "status", Short: "Show who leads, and how many nodes are there", Args: cobra.NoArgs,
		Example: "  runink cluster status\n  runink cluster status --stale -o json",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			req := &v1.ClusterStatusRequest{}
			if stale {
				req.Consistency = v1.Consistency_CONSISTENCY_STALE
			}
			st, err := v1.NewClusterServiceClient(api).Status(c.Context(), req)
			if err != nil {
				return err
			}
			if err := errors.Join(warnOfExpiry(c, time.Now()), keepTrust(c, st)); err != nil {
				return err
			}
			return emit(c, st, func(w io.Writer) {
				row(w, "cluster", st.GetName()+" ("+st.GetClusterId()+")")
				row(w, "leader", st.GetLeader())
				row(w, "voters", voters(st))
				row(w, "nodes", fmt.Sprintf("%d, %d ready", st.GetNodes(), st.GetNodesReady()))
				row(w, "applied", fmt.Sprintf("%d in term %d, answered by %s", st.GetApplied(), st.GetTerm(), st.GetAnsweredBy()))
				row(w, "keys at rest", st.GetKekProtection())
				if st.GetSealingKey() != "" { // the first release does not say
					row(w, "secrets", sealedBy(st))
				}
				row(w, "state version", stateVersion(st))
			})
		}),
	}
	c.Flags().BoolVar(&stale, "stale", false, "take any control node's word, without asking the leader")
	addOutputFlag(c)
	return c
}

func newClusterMembersCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "members", Short: "List the control nodes of the quorum", Args: cobra.NoArgs,
		Example: "  runink cluster members",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewClusterServiceClient(api).ListMembers(c.Context(), &v1.ListMembersRequest{})
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "NODE", "ADDRESS", "VOTER", "LEADER", "REPLICA")
				for _, m := range resp.GetMembers() {
					row(w, m.GetNode(), m.GetAddress(), m.GetVoter(), m.GetLeader(), m.GetRaftId())
				}
			})
		}),
	}
	addOutputFlag(c)
	return c
}

func newClusterRemoveMemberCmd() *cobra.Command {
	return &cobra.Command{
		Use: "remove-member NODE", Short: "Take a control node out of the quorum", Args: exactArgs(1, "NODE"),
		Long:    "Take a control node out of the quorum. It stays a node; `runink node remove` takes that away too.",
		Example: "  runink cluster remove-member n3",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			_, err := v1.NewClusterServiceClient(api).RemoveMember(c.Context(), &v1.RemoveMemberRequest{Node: args[0]})
			return err
		}),
	}
}

func newClusterTransferCmd() *cobra.Command {
	return &cobra.Command{
		Use: "transfer-leadership [NODE]", Short: "Let another control node lead", Args: cobra.MaximumNArgs(1),
		Example: "  runink cluster transfer-leadership n2",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			req := &v1.TransferLeadershipRequest{}
			if len(args) > 0 {
				req.Node = args[0]
			}
			_, err := v1.NewClusterServiceClient(api).TransferLeadership(c.Context(), req)
			return err
		}),
	}
}

// withAPI gives a command its connection.
func withAPI(fn func(c *cobra.Command, api *apiclient.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		api, err := dialAPI(c)
		if err != nil {
			return err
		}
		defer api.Close()
		return fn(c, api, args)
	}
}

// exactArgs is cobra.ExactArgs with our kind of error.
func exactArgs(n int, names string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == n {
			return nil
		}
		return errs.E(errs.Invalid, c.CommandPath(), "it takes %s, and %d arguments were given", names, len(args)).WithHint("see `%s --help`", c.CommandPath())
	}
}
