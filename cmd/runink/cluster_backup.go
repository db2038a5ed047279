package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// partSuffix is at the end of a backup's name while it is written.
const partSuffix = ".part"

func newClusterSnapshotCmd() *cobra.Command {
	var withArtifacts bool
	var s schedule
	c := &cobra.Command{
		Use: "snapshot FILE", Short: "Write a backup of the cluster's state", Args: exactArgs(1, "FILE"),
		Long: `Write a backup of the cluster's state. With the recovery key it brings the cluster back on new
machines: runink cluster bootstrap --from FILE. Secrets in it stay sealed, and the key that opens
them is not in it.

Bundles, inputs and outputs of runs are not in it either. With --with-artifacts they go into the
folder artifacts beside it, each time only what is new, and a restore takes them from there.

With --every it goes on until it is interrupted, and puts the time into the name of each file.`,
		Example: `  runink cluster snapshot prod-2026-11-22.barn
  runink cluster snapshot /backup/prod.barn --with-artifacts --every 6h --keep 28
  runink cluster snapshot inspect prod-2026-11-22.barn`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if err := s.check(); err != nil {
				return err
			}
			take := func(path string) error {
				ctx, release := context.WithCancel(c.Context())
				defer release() // of the artifacts, which the leader holds until then
				if err := clusterSnapshot(ctx, c, api, path, withArtifacts); err != nil || !withArtifacts {
					return err
				}
				return saveArtifacts(c, api, path)
			}
			if s.every == 0 {
				return take(args[0])
			}
			return s.run(c, args[0], take)
		}),
	}
	c.Flags().BoolVar(&withArtifacts, "with-artifacts", false, "add bundles, inputs and outputs")
	s.add(c)
	addOutputFlag(c)
	c.AddCommand(newClusterSnapshotInspectCmd())
	return c
}

// clusterSnapshot writes a backup. With hold the leader keeps its artifacts until ctx ends.
func clusterSnapshot(ctx context.Context, c *cobra.Command, api *apiclient.Client, path string, hold bool) (err error) {
	const op = "cluster snapshot"
	stream, err := v1.NewClusterServiceClient(api).Snapshot(ctx, &v1.SnapshotRequest{HoldArtifacts: hold})
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path+partSuffix, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("FILE")
	}
	defer func() {
		if err != nil {
			f.Close()
			os.Remove(f.Name())
		}
	}()
	var n int64
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) || m.GetLast() {
			break
		}
		if err != nil {
			return err
		}
		k, err := f.Write(m.GetData())
		if err != nil {
			return errs.E(errs.Exhausted, op, "%w", err)
		}
		n += int64(k)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return errs.E(errs.Exhausted, op, "%w", err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return emitJSON(c, map[string]any{"path": path, "bytes": n}, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s\n", path, size(n))
	})
}

func newClusterRestoreCmd() *cobra.Command {
	var yes bool
	var key string
	c := &cobra.Command{
		Use: "restore FILE", Short: "Replace the cluster's state by a backup", Args: exactArgs(1, "FILE"),
		Long: `Replace the cluster's data by that of a backup: herds, secrets, runs, lineage. What was written
since the backup is gone. Rights stay as they are: nodes, API keys, tokens, and whatever was revoked.

If the cluster's secrets were rotated since the backup, the recovery key of that time is needed.`,
		Example: "  runink cluster restore prod-2026-11-22.barn --yes",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if !yes {
				return errs.E(errs.Invalid, "cluster restore", "it destroys what was written since the backup").WithField("--yes").WithHint("pass --yes if that is what you want")
			}
			recovery, err := recoveryKey("cluster restore", key)
			if err != nil {
				return err
			}
			return clusterRestore(c, api, args[0], recovery)
		}),
	}
	c.Flags().StringVar(&key, "recovery-key", "", "the recovery key of the time of the backup, or @FILE ($"+envRecovery+")")
	c.Flags().BoolVar(&yes, "yes", false, "I know what is lost")
	return c
}

// restoresRights says that the leader is of release 76f79f6, which takes rights from a backup, too.
func restoresRights(st *v1.ClusterStatusResponse) string {
	if st.GetNewestStateVersion() > 0 {
		return ""
	}
	return fmt.Sprintf("%s leads and runs an older release: nodes and API keys come from the backup, too. "+
		"Revoke again what was revoked since the backup.", st.GetLeader())
}

func clusterRestore(c *cobra.Command, api *apiclient.Client, path, recovery string) error {
	st, err := v1.NewClusterServiceClient(api).Status(c.Context(), &v1.ClusterStatusRequest{})
	if err != nil {
		return err
	}
	if why := restoresRights(st); why != "" {
		fmt.Fprintln(c.ErrOrStderr(), why)
	}
	resp, err := sendBackup(c.Context(), api, path, &v1.RestoreChunk{RequestId: apiclient.NewRequestID(), RecoveryKey: recovery})
	if err != nil {
		return err
	}
	fmt.Fprintf(c.OutOrStdout(), "restored; the state is at index %d\n", resp.GetIndex())
	v, _, err := openBackup(path)
	if err != nil {
		return err
	}
	return restoreArtifacts(c, api, path, v)
}

// sendBackup restores a backup. first has what goes with the first of its bytes.
func sendBackup(ctx context.Context, api *apiclient.Client, path string, first *v1.RestoreChunk) (*v1.RestoreResponse, error) {
	const op = "cluster restore"
	f, err := os.Open(path)
	if err != nil {
		return nil, errs.E(errs.NotFound, op, "%w", err).WithField("FILE")
	}
	defer f.Close()
	stream, err := v1.NewClusterServiceClient(api).Restore(ctx)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, 256<<10)
	m := first
	for {
		n, rerr := f.Read(buf)
		if n > 0 {
			m.Data = buf[:n]
			if err := stream.Send(m); err != nil {
				break // the reason comes with the answer
			}
			m = &v1.RestoreChunk{RequestId: first.GetRequestId()}
		}
		if errors.Is(rerr, io.EOF) {
			break
		}
		if rerr != nil {
			return nil, errs.E(errs.Internal, op, "%w", rerr)
		}
	}
	resp, err := stream.CloseAndRecv()
	if err = apiclient.FromStatus("restore", err); err != nil {
		return nil, errs.E(errs.KindOf(err), op, "%w", err).At(path).WithHint("%s", errs.HintOf(err))
	}
	return resp, nil
}
