package main

import (
	"fmt"
	"io"
	"path"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/units"
)

func addS3Flags(c *cobra.Command, endpoint, region *string) {
	c.Flags().StringVar(endpoint, "endpoint", "", "S3 endpoint `URL` (default: Amazon S3)")
	c.Flags().StringVar(region, "region", "", "bucket region (required for Amazon S3)")
	c.Flags().String("credentials", "", "`FILE` that contains KEY:SECRET for S3")
	c.Flags().String("ca", "", "PEM `FILE` with the root CA for the S3 server's certificate (default: public root CAs)")
}

// backupSource holds the flags with which a command reads a backup from S3.
type backupSource struct{ endpoint, region string }

func (s *backupSource) add(c *cobra.Command) { addS3Flags(c, &s.endpoint, &s.region) }

func (s *backupSource) open(c command, uri string, keys backup.Keys) (*backup.File, error) {
	files, err := flagFiles(c, "ca", "credentials")
	if err != nil {
		return nil, err
	}
	f, err := backup.Find(c.Context(), backupstore.Access{URI: uri, Endpoint: s.endpoint, Region: s.region, CA: files["ca"], Credentials: files["credentials"]}, keys)
	if err == nil && path.Base(f.Path) != path.Base(uri) {
		eprintf(c, "The newest backup is %s.\n", f.Location)
	}
	return f, err
}

func newClusterBackupsCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "backups", Short: "List the cluster's automatic backups", Args: cobra.NoArgs,
		Long:    "Show where and how often the cluster backs itself up, and list the verified backups, oldest first.",
		Example: "  runink cluster backups",
		RunE: replyPrinter(v1.NewBackupServiceClient, v1.BackupServiceClient.Get, &v1.GetBackupsRequest{},
			printBackups),
	}
	addOutputFlag(c)
	c.AddCommand(newClusterBackupsSetCmd(), newClusterBackupsNowCmd())
	return c
}

func newClusterBackupsSetCmd() *cobra.Command {
	req := &v1.SetBackupsRequest{}
	var every time.Duration
	c := &cobra.Command{
		Use: "set s3://BUCKET/PREFIX|DIRECTORY|off", Short: "Set where and how often the cluster backs itself up", Args: exactArgs(1, "STORE"),
		Long: `Make the leader back up the state and the artifacts periodically, and wait for the first backup. The
command replaces all previous settings. A directory must be mounted at the same path on every control
node. The backups are encrypted, and a recovery needs the recovery key, which you must keep elsewhere.`,
		Example: `  runink cluster backups set s3://backups/prod --region eu-central-1 --credentials s3.key
  runink cluster backups set /mnt/backups --every 1h --keep 48
  runink cluster backups set off`,
		RunE: withAPI(func(c *clusterCmd) error {
			if every == 0 || req.Keep == 0 { // The API would take zero for the default.
				return errs.E(errs.Invalid, "configure backups", "--every and --keep must not be zero").WithHint("to stop backups, run `runink cluster backups set off`")
			}
			files, err := flagFiles(c, "ca", "credentials")
			if err != nil {
				return err
			}
			req.Uri = c.args[0]
			req.Ca = files["ca"]
			req.Credentials = files["credentials"]
			req.Every = durationpb.New(every)
			st, err := v1.NewBackupServiceClient(c).Set(c.Context(), req)
			if err != nil {
				return err
			}
			return awaitBackup(c, st)
		}),
	}
	addS3Flags(c, &req.Endpoint, &req.Region)
	c.Flags().DurationVar(&every, "every", 6*time.Hour, "interval between backups")
	c.Flags().Int32Var(&req.Keep, "keep", 28, "number of backups to keep")
	return withOutputFlag(c)
}

func newClusterBackupsNowCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "now", Short: "Make the cluster take a backup now", Args: cobra.NoArgs,
		Long:    "Take an automatic backup now, and wait until it is verified. If you interrupt the command, the backup continues.",
		Example: "  runink cluster backups now",
		RunE: withAPI(func(c *clusterCmd) error {
			st, err := v1.NewBackupServiceClient(c).Start(c.Context(), &v1.StartBackupRequest{})
			if err != nil {
				return err
			}
			return awaitBackup(c, st)
		}),
	})
}

func awaitBackup(c *clusterCmd, st *v1.Backups) (err error) {
	if st.Pending {
		eprintf(c, "waiting for the backup\n")
	}
	for st.Pending && st.Problem == "" {
		if err := retry.Sleep(c.Context(), 250*time.Millisecond); err != nil {
			return err
		}
		if st, err = v1.NewBackupServiceClient(c).Get(c.Context(), &v1.GetBackupsRequest{}); err != nil {
			return err
		}
	}
	if st.Problem != "" {
		return errs.E(errs.Unavailable, "back up", "the backup failed, and will be retried: %s", st.Problem).WithHint("%s", st.Hint)
	}
	return emitUsing(c, st, printBackups)
}

func printBackups(w io.Writer, st *v1.Backups) {
	if st.Uri == "" {
		fmt.Fprintln(w, "Automatic backups are off. Name a store with `runink cluster backups set`.")
		return
	}
	row(w, "store", st.Uri)
	optionalRow(w, "endpoint", st.Endpoint)
	row(w, "every", st.Every.AsDuration())
	row(w, "keep", st.Keep)
	if st.Problem != "" {
		row(w, "problem", st.Problem)
		row(w, "next step", st.Hint)
	} else if st.Pending {
		row(w, "state", "a backup is in progress")
	}
	nextTable(w, "AGE", "SIZE", "ARTIFACTS", "LOST", "RECOVERY KEY", "BACKUP")
	for _, b := range st.Backups {
		row(w, formatAge(b.Time.AsTime()), units.HumanSize(b.Size), b.Artifacts, b.LostArtifacts, b.RecoveryKeyId, b.Uri)
	}
}
