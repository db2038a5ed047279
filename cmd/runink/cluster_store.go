package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/units"
)

func newClusterStoreCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "store", Short: "Show where bundles, inputs, outputs and checkpoints are stored", Args: cobra.NoArgs,
		Long: `Show where the cluster stores bundles, inputs, outputs and checkpoints: in the embedded store on the
control nodes' disks, or in an S3 store. The output also shows whether the S3 store is reachable, and
the progress of any move.`,
		Example: "  runink cluster store",
		RunE: replyPrinter(v1.NewArtifactServiceClient, v1.ArtifactServiceClient.GetStore, &v1.GetBlobStoreRequest{},
			printStore),
	}
	addOutputFlag(c)
	c.AddCommand(newClusterStoreMoveCmd())
	return c
}

func newClusterStoreMoveCmd() *cobra.Command {
	req := &v1.SetBlobStoreRequest{}
	c := &cobra.Command{
		Use: "move s3://BUCKET/PREFIX|embedded", Short: "Move the cluster's files to or from an S3 store", Args: exactArgs(1, "STORE"),
		Long: `Move bundles, inputs, outputs and checkpoints to an S3 store, or back to the control nodes. The cluster
tests the store first. New files are written to it immediately, and existing files are moved in the
background while runs continue. The command waits for the move to finish. If you interrupt it, the move
continues; run the command again to resume waiting.

To update the credentials or the endpoint, run the command again with the same bucket and prefix.`,
		Example: `  runink cluster store move s3://runink/prod --region eu-central-1 --credentials s3.key
  runink cluster store move s3://runink/prod --endpoint https://s3.example.com:9000 --credentials s3.key
  runink cluster store move embedded`,
		RunE: withAPI(func(c *clusterCmd) error {
			files, err := flagFiles(c, "ca", "credentials")
			if err != nil {
				return err
			}
			req.Uri, req.Ca, req.Credentials = c.args[0], files["ca"], files["credentials"]
			client := v1.NewArtifactServiceClient(c)
			st, err := client.SetStore(c.Context(), req)
			if err != nil {
				return err
			}
			previousURI := st.GetUri()
			m := storeMove{client: client, out: c.ErrOrStderr(), toEmbedded: req.Uri == "embedded", pollInterval: time.Second}
			if st, err = m.wait(c.Context(), st); err != nil {
				return err
			}
			if m.toEmbedded && previousURI != "" {
				eprintf(c, "The cluster no longer uses %s. Delete the objects under that prefix.\n", previousURI)
			}
			return emitUsing(c, st, printStore)
		}),
	}
	addS3Flags(c, &req.Endpoint, &req.Region)
	c.Flags().BoolVar(&req.Abandon, "abandon", false, "when moving to embedded, abandon a lost S3 store and the files stored only there")
	return withOutputFlag(c)
}

// storeMove waits for a move between stores to finish.
type storeMove struct {
	client       v1.ArtifactServiceClient
	out          io.Writer
	toEmbedded   bool // the move is to the embedded store
	pollInterval time.Duration
}

// maxStalledPolls is the number of consecutive stalled polls after which the command gives up. A poll is stalled if
// it reports a problem and no progress.
const maxStalledPolls = 20

// wait prints the progress of a move and returns the store's final state.
func (m storeMove) wait(ctx context.Context, st *v1.BlobStore) (*v1.BlobStore, error) {
	const op = "cluster store move"
	for lastLine, stalledPolls := "", 0; ; {
		switch isEmbedded := st.GetUri() == ""; {
		case m.toEmbedded != (isEmbedded || st.GetLeaving()):
			return nil, errs.E(errs.Conflict, op, "another user changed the store during the move").WithHint("see `runink cluster store`")
		case isEmbedded || !m.toEmbedded && len(st.GetBacklogs()) == 0:
			return st, nil
		}
		var blobs, bytes int64
		problem, hint := st.GetProblem(), st.GetHint()
		for _, b := range st.GetBacklogs() {
			blobs, bytes = max(blobs, b.Blobs), max(bytes, b.Bytes)
			if b.Problem != "" {
				problem, hint = b.Node+": "+b.Problem, b.Hint
			}
		}
		line := fmt.Sprintf("%d files left to move (%s)", blobs, units.Size(bytes))
		if len(st.GetBacklogs()) == 0 {
			line = "waiting up to two minutes for uploads that started before the move"
		}
		stalledPolls++
		if problem == "" || line != lastLine {
			stalledPolls = 0
		}
		if stalledPolls == maxStalledPolls {
			return nil, errs.E(errs.Unavailable, op, "%s; the cluster keeps retrying: %s", line, problem).WithHint("%s", hint)
		}
		if line != lastLine {
			fmt.Fprintln(m.out, line)
			lastLine = line
		}
		if err := retry.Sleep(ctx, m.pollInterval); err != nil {
			return nil, err
		}
		switch updated, err := m.client.GetStore(ctx, &v1.GetBlobStoreRequest{}); {
		case err == nil:
			st = updated
		case !errors.Is(err, errs.Unavailable):
			return nil, err
		default:
			st.Problem, st.Hint = err.Error(), errs.HintOf(err)
		}
	}
}

func printStore(w io.Writer, st *v1.BlobStore) {
	if st.GetUri() == "" {
		row(w, "store", "embedded, on the control nodes")
	} else {
		row(w, "store", st.GetUri())
		row(w, "endpoint", st.GetEndpoint())
		row(w, "region", st.GetRegion())
	}
	if st.GetLeaving() {
		row(w, "moving to", "the embedded store")
	}
	if st.GetInherited() {
		row(w, "from a backup", "nothing is deleted from this store; once the old cluster is shut down, set the store again with `runink cluster store move`")
	}
	problem := func(label, problem, hint string) {
		if problem != "" {
			row(w, label, problem)
			row(w, "next step", hint)
		}
	}
	problem("problem", st.GetProblem(), st.GetHint())
	label := "left on "
	if st.GetUri() == "" {
		label = "not yet copied to "
	}
	for _, b := range st.GetBacklogs() {
		if b.Blobs > 0 {
			row(w, label+b.Node, fmt.Sprintf("%d files, %s", b.Blobs, units.Size(b.Bytes)))
		}
		problem("problem on "+b.Node, b.Problem, b.Hint)
	}
}
