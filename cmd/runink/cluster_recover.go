package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/cmd/runink/admin/bootstrap"
	"github.com/runink/runink/internal/errs"
)

// envRecovery is the environment variable for the recovery key. It keeps the key out of files and process listings.
const envRecovery = "RUNINK_RECOVERY_KEY"

// recoveryFlags holds the flags for bootstrapping a cluster from a backup.
type recoveryFlags struct {
	file, key string
	source    backupSource
	excluded  backup.Exclusions
}

func (f *recoveryFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.file, "from", "", "backup file, or store of automatic backups, to recover the cluster from")
	f.source.add(c)
	c.Flags().StringVar(&f.key, "recovery-key", "", "recovery key for the --from backup, or @FILE ($"+envRecovery+")")
	c.Flags().StringSliceVar(&f.excluded.Keys, "without-key", nil, "ID of an API key to exclude (with --from)")
	c.Flags().StringSliceVar(&f.excluded.Nodes, "without-node", nil, "name of a worker to exclude (with --from)")
	c.Flags().StringSliceVar(&f.excluded.Operators, "without-operator", nil, "name of an operator to revoke (with --from)")
}

// open loads the backup and the recovery key. It returns nil if --from is not set, which means that a new cluster is
// being bootstrapped.
func (f *recoveryFlags) open(c command) (*bootstrap.Recovery, error) {
	const op = "cluster bootstrap"
	if f.file == "" {
		if f.key != "" || len(f.excluded.Keys)+len(f.excluded.Nodes)+len(f.excluded.Operators) > 0 {
			return nil, missingFlag(op, "--from").WithHint("--recovery-key and the --without-… flags apply only when recovering from a backup")
		}
		return nil, nil
	}
	key, err := recoveryKey(op, f.key)
	if err != nil {
		return nil, err
	}
	if key == "" {
		return nil, missingFlag(op, "--recovery-key").WithHint("use the key printed by `runink cluster bootstrap` or `runink cluster rotate secrets`")
	}
	file, err := f.source.open(c, f.file, backup.RecoveryKeys(key))
	if err != nil {
		return nil, err
	}
	recovery, err := bootstrap.NewRecovery(file, key, f.excluded)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return recovery, nil
}

// recoveryKey returns the key from --recovery-key or the environment, or "" if neither is set. A value of @FILE is
// read from the file.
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

// finishRecovery loads the backup into the newly bootstrapped cluster and prints what was restored.
func finishRecovery(c *cobra.Command, cc *clientContext, recovery *bootstrap.Recovery, node string) error {
	api, err := cc.dial()
	if err != nil {
		return err
	}
	defer api.Close()
	index, err := recovery.Restore(c.Context(), api, cc.Context)
	if err != nil {
		return err
	}
	out := c.OutOrStdout()
	fmt.Fprintf(out, "Recovered cluster %s on %s to its state of %s ago (index %d).\n\n", cc.Cluster, node, formatAge(recovery.Contents.Newest), index)
	w := newTableWriter(out)
	printContents(w, recovery.Contents)
	if err := w.Flush(); err != nil {
		return err
	}
	if err := restoreArtifacts(c, api, recovery.Backup); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nImmediately revoke anything that is no longer trusted: runink apikey revoke ID, runink node remove NAME, runink operator revoke NAME.\n"+
		"Repeat every `runink forget` since the backup: its records are lost, and the people's data is back.\n"+
		"Add control nodes with:  runink token create --node n2 --role control+worker\n")
	return nil
}

func printContents(w io.Writer, b backup.Contents) {
	row(w, "cluster", b.Cluster+" ("+b.ClusterID+")")
	row(w, "newest change", b.Newest.Local().Format(time.DateTime)+", "+formatAge(b.Newest)+" ago")
	row(w, "state version", b.StateVersion)
	row(w, "recovery key", b.RecoveryKey)
	row(w, "operators", strings.Join(b.Operators, ", "))
	row(w, "herds", b.Herds)
	row(w, "secrets", b.Secrets)
	row(w, "schedules", b.Schedules)
	row(w, "runs", fmt.Sprintf("%d, %d active", b.Runs, b.RunsLive))
	for _, n := range b.Nodes {
		row(w, "node "+n.Name, n.Role+" "+strings.Join(n.Addresses, ", "))
	}
	for _, k := range b.Keys {
		scope := "herd " + k.Herd
		if k.Herd == "" {
			scope = "netboot"
		}
		row(w, "API key "+k.ID, fmt.Sprintf("%s, %s, %s, until %s", scope, k.Role, k.Name, k.Expires.Local().Format(time.DateOnly)))
	}
}

// formatAge formats the time elapsed since t: in days if it is at least two days, in hours if it is at least two
// hours, and otherwise to the second.
func formatAge(t time.Time) string {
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
	var source backupSource
	c := &cobra.Command{
		Use: "inspect FILE", Short: "Show the contents of a backup file", Args: exactArgs(1, "FILE"),
		Long: `Show a backup's age, the recovery key that decrypts it, and the nodes and API keys that it would
restore. The command needs no cluster and no key. FILE may also be a store of automatic backups.`,
		Example: "  runink cluster snapshot inspect prod-2026-11-22.barn",
		RunE: func(c *cobra.Command, args []string) error {
			f, err := source.open(c, args[0], nil)
			if err != nil {
				return err
			}
			defer f.Close()
			b, err := f.Contents()
			if err != nil {
				return err
			}
			return emitJSON(c, b, func(w io.Writer) { printContents(w, b) })
		},
	}
	source.add(c)
	return withOutputFlag(c)
}
