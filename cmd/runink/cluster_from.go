package main

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services/schedules"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
)

// envRecovery has the recovery key, for who wants it in no file and no list of processes.
const envRecovery = "RUNINK_RECOVERY_KEY"

// fromBackup is a cluster that is founded from a backup; zero: it is founded anew.
type fromBackup struct {
	file, key    string // flags
	withoutKeys  []string
	withoutNodes []string
	withoutOpers []string

	sum      string // digest of the file
	view     barn.View
	contents backupContents
	cluster  identity.Cluster
	record   []byte // cluster, as stored
	recovery string
}

func (f *fromBackup) add(c *cobra.Command) {
	c.Flags().StringVar(&f.file, "from", "", "bring the cluster of this backup back")
	c.Flags().StringVar(&f.key, "recovery-key", "", "with --from: the cluster's recovery key, or @FILE ($"+envRecovery+")")
	c.Flags().StringSliceVar(&f.withoutKeys, "without-key", nil, "with --from: id of an API key to leave out")
	c.Flags().StringSliceVar(&f.withoutNodes, "without-node", nil, "with --from: name of a worker to leave out")
	c.Flags().StringSliceVar(&f.withoutOpers, "without-operator", nil, "with --from: name of an operator to revoke")
}

func (f *fromBackup) given() bool { return f.file != "" }

// read reads the backup and the recovery key, before anything is sent.
func (f *fromBackup) read() error {
	const op = "cluster bootstrap"
	if !f.given() {
		if f.key != "" || len(f.withoutKeys)+len(f.withoutNodes)+len(f.withoutOpers) > 0 {
			return errs.E(errs.Invalid, op, "it is missing").WithField("--from").WithHint("--recovery-key and the flags --without-… are about a backup")
		}
		return nil
	}
	var err error
	if f.recovery, err = recoveryKey(op, f.key); err != nil {
		return err
	}
	if f.recovery == "" {
		return errs.E(errs.Invalid, op, "it is missing").WithField("--recovery-key").WithHint("it was printed when the cluster was founded, and by each `runink cluster rotate secrets`")
	}
	v, sum, err := openBackup(f.file)
	if err != nil {
		return err
	}
	f.view, f.sum, f.record = v, sum, identity.ClusterRecord(v)
	if f.cluster, _, err = identity.ReadCluster(v); err != nil {
		return err
	}
	f.contents, err = readContents(v)
	return err
}

// admits refuses an operator whom the cluster in the backup would lock out once it is founded.
func (f *fromBackup) admits(key string) error {
	if !f.given() {
		return nil
	}
	all, err := identity.Operators(f.view)
	if err != nil {
		return err
	}
	for _, o := range all {
		if o.Key == key && (o.Revoked || slices.Contains(f.withoutOpers, o.Name)) {
			return errs.E(errs.Denied, "cluster bootstrap", "operator %s is revoked in this backup, or left out, and would be locked out of the new cluster", o.Name).
				WithHint("found it as another operator; `runink cluster snapshot inspect FILE` lists them")
		}
	}
	return nil
}

// recoveryKey reads the flag --recovery-key, "" if it was not given.
func recoveryKey(op, flag string) (string, error) {
	key := cmp.Or(flag, os.Getenv(envRecovery))
	name, ok := strings.CutPrefix(key, "@")
	if !ok {
		return key, nil
	}
	data, err := os.ReadFile(name)
	if err != nil {
		return "", errs.E(errs.NotFound, op, "%w", err).WithField("--recovery-key")
	}
	return strings.TrimSpace(string(data)), nil
}

// trusted refuses a backup whose authority this machine knows as revoked, where no root is to sign another: the new
// cluster would show certificates that this machine refuses.
func (f *fromBackup) trusted(dir string) error {
	revoked, err := pki.NodeDir(dir).Revoked()
	if err != nil {
		return err
	}
	chain, err := pki.ParseChain(f.cluster.Chain)
	if err != nil {
		return err
	}
	if slices.Contains(revoked.Keys, pki.CertFingerprint(chain[0])) {
		return errs.E(errs.Denied, "cluster bootstrap", "the authority in this backup was revoked since").WithField("--from").
			WithHint("type this on the machine where the cluster was made: its root signs another one")
	}
	return nil
}

// restore gives the new cluster what the backup has.
func (f *fromBackup) restore(c *cobra.Command, cfg *clientConfig, name string, ctx *clientContext, node string) error {
	api, err := cfg.dial(c, name, ctx)
	if err != nil {
		return err
	}
	defer api.Close()
	// The same request at each try: it is applied once.
	resp, err := sendBackup(c.Context(), api, f.file, &v1.RestoreChunk{
		RequestId: ctx.Bootstrap.RequestID + "-restore", FoundedFrom: true, WithoutKeys: f.withoutKeys, WithoutNodes: f.withoutNodes, WithoutOperators: f.withoutOpers,
	})
	if err != nil {
		return err
	}
	out := c.OutOrStdout()
	fmt.Fprintf(out, "Cluster %s is back on %s, as it was %s ago; the state is at index %d.\n\n", ctx.Cluster, node, since(f.contents.Newest), resp.GetIndex())
	f.contents.leaveOut(f.withoutKeys, f.withoutNodes, f.withoutOpers)
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	f.contents.print(w)
	if err := w.Flush(); err != nil {
		return err
	}
	if err := restoreArtifacts(c, api, f.file, f.view); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nRevoke at once what is not to be trusted: runink apikey revoke ID, runink node remove NAME, runink operator revoke NAME.\n"+
		"Add control nodes with:  runink token create --node n2 --role control+worker\n")
	return nil
}

// openBackup reads a backup, and returns its digest too.
func openBackup(path string) (barn.View, string, error) {
	const op = "read backup"
	f, err := os.Open(path)
	if err != nil {
		return barn.View{}, "", errs.E(errs.NotFound, op, "%w", err).WithField("FILE")
	}
	defer f.Close()
	sum := sha256.New()
	v, err := barn.ReadBackup(io.TeeReader(f, sum))
	if err != nil {
		return v, "", errs.E(errs.KindOf(err), op, "%w", err).At(path).WithHint("%s", errs.HintOf(err))
	}
	return v, hex.EncodeToString(sum.Sum(nil)), nil
}

// backupContents is what comes back with a backup.
type backupContents struct {
	Cluster      string         `json:"cluster"`
	ClusterID    string         `json:"cluster_id"`
	Newest       time.Time      `json:"newest"` // time of the newest change in it
	Index        uint64         `json:"index"`
	StateVersion uint16         `json:"state_version"`
	RecoveryKey  string         `json:"recovery_key_id"`
	Operators    []string       `json:"operators"` // that are not revoked
	Nodes        []backupNode   `json:"nodes"`
	Keys         []backupAPIKey `json:"api_keys"`
	Herds        int            `json:"herds"`
	Secrets      int            `json:"secrets"`
	Schedules    int            `json:"schedules"`
	Runs         int            `json:"runs"`
	RunsLive     int            `json:"runs_not_over"`
}

type backupNode struct {
	Name      string   `json:"name"`
	Role      string   `json:"role"`
	Addresses []string `json:"addresses"`
}

type backupAPIKey struct {
	ID      string    `json:"id"`
	Herd    string    `json:"herd"`
	Role    string    `json:"role"`
	Name    string    `json:"name"`
	Expires time.Time `json:"expires"`
}

func readContents(v barn.View) (b backupContents, err error) {
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return b, err
	}
	if !ok {
		return b, errs.E(errs.Invalid, "read backup", "it is of no cluster that was founded").WithField("FILE")
	}
	b.Cluster, b.ClusterID, b.RecoveryKey = c.Name, c.ID, c.KEK
	b.Index, b.StateVersion = v.Index(), v.StateVersion()
	v.Range("/audit/", func(_ string, val barn.Value) bool {
		var r barn.AuditRecord
		if r, err = barn.ParseAudit(val.Data); r.Time.After(b.Newest) {
			b.Newest = r.Time
		}
		return err == nil
	})
	if err != nil {
		return b, errs.E(errs.Corrupt, "read backup", "audit log: %w", err)
	}
	operators, err := identity.Operators(v)
	if err != nil {
		return b, err
	}
	for _, o := range operators {
		if !o.Revoked {
			b.Operators = append(b.Operators, o.Name)
		}
	}
	nodes, err := identity.Nodes(v)
	if err != nil {
		return b, err
	}
	for _, n := range nodes {
		b.Nodes = append(b.Nodes, backupNode{n.Name, n.Role, n.Addresses})
	}
	keys, err := identity.Keys(v)
	if err != nil {
		return b, err
	}
	for _, k := range keys {
		if !k.Revoked && time.Now().Before(k.Expires) {
			b.Keys = append(b.Keys, backupAPIKey{k.ID, k.Herd, k.Role, k.Name, k.Expires})
		}
	}
	herds, err := identity.Herds(v)
	if err != nil {
		return b, err
	}
	b.Herds = len(herds)
	for _, h := range herds {
		list, err := secrets.List(v, h.Name)
		if err != nil {
			return b, err
		}
		b.Secrets += len(list)
	}
	planned, err := schedules.List(v, "")
	if err != nil {
		return b, err
	}
	b.Schedules = len(planned)
	b.Runs, b.RunsLive = model.Stored(v)
	return b, nil
}

// leaveOut keeps what comes back: no control node does.
func (b *backupContents) leaveOut(keys, nodes, operators []string) {
	b.Operators = slices.DeleteFunc(b.Operators, func(o string) bool { return slices.Contains(operators, o) })
	b.Nodes = slices.DeleteFunc(b.Nodes, func(n backupNode) bool {
		return slices.Contains(nodes, n.Name) || strings.HasPrefix(n.Role, "control")
	})
	b.Keys = slices.DeleteFunc(b.Keys, func(k backupAPIKey) bool { return slices.Contains(keys, k.ID) })
}

func (b *backupContents) print(w io.Writer) {
	row(w, "cluster", b.Cluster+" ("+b.ClusterID+")")
	row(w, "newest change", b.Newest.Local().Format(time.DateTime)+", "+since(b.Newest)+" ago")
	row(w, "state version", b.StateVersion)
	row(w, "recovery key", b.RecoveryKey)
	row(w, "operators", strings.Join(b.Operators, ", "))
	row(w, "herds", b.Herds)
	row(w, "secrets", b.Secrets)
	row(w, "schedules", b.Schedules)
	row(w, "runs", fmt.Sprintf("%d, %d not over", b.Runs, b.RunsLive))
	for _, n := range b.Nodes {
		row(w, "node "+n.Name, n.Role+" "+strings.Join(n.Addresses, ", "))
	}
	for _, k := range b.Keys {
		of := "herd " + k.Herd
		if k.Herd == "" {
			of = "netboot"
		}
		row(w, "API key "+k.ID, fmt.Sprintf("%s, %s, %s, until %s", of, k.Role, k.Name, k.Expires.Local().Format(time.DateOnly)))
	}
}

// since is how long ago something was, in the largest unit that says enough.
func since(t time.Time) string {
	switch d := time.Since(t); {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", int(d.Hours()/24))
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", int(d.Hours()))
	default:
		return d.Round(time.Second).String()
	}
}

func newClusterSnapshotInspectCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "inspect FILE", Short: "Show what a backup holds, without a cluster", Args: exactArgs(1, "FILE"),
		Long: `Show what a backup holds: how old it is, which recovery key opens it, and which nodes and API keys
come back with it. No cluster is asked.`,
		Example: "  runink cluster snapshot inspect prod-2026-11-22.barn",
		RunE: func(c *cobra.Command, args []string) error {
			v, _, err := openBackup(args[0])
			if err != nil {
				return err
			}
			b, err := readContents(v)
			if err != nil {
				return err
			}
			return emitJSON(c, b, b.print)
		},
	}
	addOutputFlag(c)
	return c
}
