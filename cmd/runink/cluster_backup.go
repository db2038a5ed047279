package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/units"
)

func newClusterSnapshotCmd() *cobra.Command {
	var withArtifacts, stale bool
	var s backup.Schedule
	c := &cobra.Command{
		Use: "snapshot FILE", Short: "Back up the cluster state", Args: exactArgs(1, "FILE"),
		Long: `Write a backup of the cluster state. With the backup and the recovery key, "runink cluster bootstrap
--from FILE" recovers the cluster on new machines. The backup is encrypted, and only the cluster and
the recovery key can decrypt it.

The backup excludes the bundles, inputs and outputs of runs. --with-artifacts copies them
incrementally to a directory named artifacts next to the backup, where a restore looks for them.

With --every, take backups periodically until interrupted, adding a timestamp to each file name.`,
		Example: `  runink cluster snapshot prod-2026-11-22.barn
  runink cluster snapshot /backup/prod.barn --with-artifacts --every 6h --keep 28
  runink cluster snapshot inspect prod-2026-11-22.barn`,
		RunE: withAPI(func(c *clusterCmd) error {
			if err := s.Check(); err != nil {
				return err
			}
			take := func(path string) error {
				ctx, cancel := context.WithCancel(c.Context())
				defer cancel() // the leader keeps the artifacts until ctx is cancelled
				taken, err := backup.Take(ctx, c.Client, path, backup.TakeOptions{Hold: withArtifacts, Stale: stale})
				if err != nil {
					return err
				}
				if !taken.IsEncrypted() {
					eprintLine(c, "This backup is not encrypted, because the cluster has not been upgraded yet.")
				}
				err = emitJSON(c, map[string]any{"path": path, "bytes": taken.Size}, func(w io.Writer) {
					fmt.Fprintf(w, "%s: %s\n", path, units.Size(taken.Size))
				})
				if err != nil || !withArtifacts {
					return err
				}
				download := func(ctx context.Context, digest string, w io.Writer) error {
					if taken.Unreachable[digest] {
						return errs.E(errs.NotFound, "save artifact", "the control node has no copy of %s", digest)
					}
					return fetchBlob(ctx, c.Client, "", digest, w)
				}
				return backup.SaveArtifacts(ctx, taken.File, download, c.ErrOrStderr())
			}
			if s.Every == 0 {
				return take(c.args[0])
			}
			s.Run(c.Context(), c.args[0], take, c.ErrOrStderr())
			return nil
		}),
	}
	c.Flags().BoolVar(&withArtifacts, "with-artifacts", false, "also back up bundles, inputs and outputs")
	c.Flags().BoolVar(&stale, "stale", false, "back up any control node that responds, even without a leader; it may lack the latest changes")
	c.Flags().DurationVar(&s.Every, "every", 0, "interval at which to repeat the backup until interrupted")
	c.Flags().IntVar(&s.Keep, "keep", 0, "with --every, keep only this many of the newest backups and their artifacts (0 keeps all)")
	addOutputFlag(c)
	c.AddCommand(newClusterSnapshotInspectCmd())
	return c
}

func newClusterRestoreCmd() *cobra.Command {
	var yes bool
	var key string
	var source backupSource
	c := &cobra.Command{
		Use: "restore FILE", Short: "Restore the cluster state from a backup", Args: exactArgs(1, "FILE"),
		Long: `Replace the cluster's herds, secrets, runs and lineage with those in a backup. Everything written since
the backup is lost. Access control is not restored: nodes, API keys, tokens and revocations are unchanged,
and later erasures with "runink forget" are repeated.
FILE may also be in S3, or be a store of automatic backups, whose newest backup is then restored.

If the key that encrypts secrets was rotated after the backup, you need the recovery key that was current
when the backup was taken.`,
		Example: "  runink cluster restore prod-2026-11-22.barn --yes",
		RunE: withAPI(func(c *clusterCmd) error {
			if !yes {
				return errs.E(errs.Invalid, "cluster restore", "restoring destroys everything written since the backup").WithField("--yes").WithHint("pass --yes to confirm")
			}
			recovery, err := recoveryKey("cluster restore", key)
			if err != nil {
				return err
			}
			f, err := source.open(c, c.args[0], backup.ClusterKeys(c.Context(), c.Client, recovery))
			if err != nil {
				return err
			}
			defer f.Close()
			return clusterRestore(c, f, recovery)
		}),
	}
	c.Flags().StringVar(&key, "recovery-key", "", "recovery key from when the backup was taken, or @FILE ($"+envRecovery+")")
	source.add(c)
	c.Flags().BoolVar(&yes, "yes", false, "confirm that changes since the backup will be lost")
	return c
}

func clusterRestore(c *clusterCmd, f *backup.File, recovery string) error {
	index, err := backup.Restore(c.Context(), c.Client, f.Path, recovery)
	if err != nil {
		return err
	}
	printf(c, "restored; the state is at index %d\n", index)
	if err := restoreArtifacts(c, c.Client, f); err != nil {
		return err
	}
	return reapplyErasures(c)
}

// restoreArtifacts uploads a backup's artifacts and lists the runs whose artifacts are lost.
func restoreArtifacts(c command, api *apiclient.Client, f *backup.File) error {
	r, err := backup.RestoreArtifacts(c.Context(), api, f, func(ctx context.Context, herd, label, path string) (string, error) {
		digest, _, err := newUploader(api, herd, c.ErrOrStderr()).file(ctx, label, path)
		return digest, err
	})
	if err != nil {
		return err
	}
	if r.Restored > 0 {
		printf(c, "Restored %d artifacts from %s.\n", r.Restored, r.Dir)
	}
	if r.Lost > 0 {
		printf(c, "\n%d artifacts are lost: they were not found on any control node or in %s. Affected runs and schedules:\n", r.Lost, r.Dir)
		for _, id := range r.Affected {
			printLine(c, "  "+id)
		}
	}
	return nil
}
