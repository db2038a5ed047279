package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newClusterStoreCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "store", Short: "Show where the cluster keeps bundles, inputs, outputs and checkpoints", Args: cobra.NoArgs,
		Long: `Show where the cluster keeps bundles, inputs, outputs and checkpoints: in the embedded store on the disks of the
control nodes, or in an S3 store. It also shows whether the S3 store answers, and how far a move has got.`,
		Example: "  runink cluster store",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			st, err := v1.NewArtifactServiceClient(api).GetStore(c.Context(), &v1.GetBlobStoreRequest{})
			if err != nil {
				return err
			}
			return emit(c, st, func(w io.Writer) { printStore(w, st) })
		}),
	}
	addOutputFlag(c)
	c.AddCommand(newClusterStoreMoveCmd())
	return c
}

func newClusterStoreMoveCmd() *cobra.Command {
	req := &v1.SetBlobStoreRequest{}
	c := &cobra.Command{
		Use: "move s3://BUCKET/FOLDER|embedded", Short: "Move the cluster's files to an S3 store, or back", Args: exactArgs(1, "STORE"),
		Long: `Move bundles, inputs, outputs and checkpoints to an S3 store, or back to the control nodes. The cluster tries the
store first. New files go there at once, and the others follow while runs go on. The command waits for that.
If it is interrupted, the move goes on; run it again to wait again.

To renew the credentials, or to change the server's address, run it again with the same bucket and folder.`,
		Example: `  runink cluster store move s3://runink/prod --region eu-central-1 --credentials s3.key
  runink cluster store move s3://runink/prod --endpoint https://s3.example.com:9000 --credentials s3.key
  runink cluster store move embedded`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			files, err := flagFiles(c, "ca", "credentials")
			if err != nil {
				return err
			}
			req.Uri, req.Ca, req.Credentials = args[0], files["ca"], files["credentials"]
			client := v1.NewArtifactServiceClient(api)
			st, err := client.SetStore(c.Context(), req)
			if err != nil {
				return err
			}
			left := st.GetUri()
			m := storeMove{client: client, out: c.ErrOrStderr(), back: req.Uri == "embedded", every: time.Second}
			if st, err = m.wait(c.Context(), st); err != nil {
				return err
			}
			if m.back && left != "" {
				fmt.Fprintf(c.ErrOrStderr(), "The cluster does not use %s any more. Delete that folder.\n", left)
			}
			return emit(c, st, func(w io.Writer) { printStore(w, st) })
		}),
	}
	c.Flags().StringVar(&req.Endpoint, "endpoint", "", "`URL` of the server (default: Amazon's)")
	c.Flags().StringVar(&req.Region, "region", "", "region of the bucket; needed at Amazon")
	c.Flags().String("credentials", "", "`FILE` with KEY:SECRET")
	c.Flags().String("ca", "", "PEM `FILE` with the root that signed the server's certificate (default: the public roots)")
	c.Flags().BoolVar(&req.Abandon, "abandon", false, "with embedded: give up an S3 store that is gone, and the files that are only there")
	addOutputFlag(c)
	return c
}

// storeMove waits for a move.
type storeMove struct {
	client v1.ArtifactServiceClient
	out    io.Writer
	back   bool // to the embedded store
	every  time.Duration
}

// stuckAfter is how many looks may show a problem and no progress before the command gives up.
const stuckAfter = 20

// wait prints the progress of a move, and returns the store at its end.
func (m storeMove) wait(ctx context.Context, st *v1.BlobStore) (*v1.BlobStore, error) {
	const op = "cluster store move"
	for shown, stuck := "", 0; ; {
		switch onDisks := st.GetUri() == ""; {
		case m.back != (onDisks || st.GetLeaving()):
			return nil, errs.E(errs.Conflict, op, "somebody else has changed the store").WithHint("see `runink cluster store`")
		case onDisks || !m.back && len(st.GetBacklogs()) == 0:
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
		line := fmt.Sprintf("%d files are left to move, %s", blobs, size(bytes))
		if len(st.GetBacklogs()) == 0 {
			line = "waiting up to two minutes for uploads that began before the move"
		}
		if stuck++; problem == "" || line != shown {
			stuck = 0
		}
		if stuck == stuckAfter {
			return nil, errs.E(errs.Unavailable, op, "%s, and the cluster keeps trying: %s", line, problem).WithHint("%s", hint)
		}
		if line != shown {
			fmt.Fprintln(m.out, line)
			shown = line
		}
		if err := pause(ctx, m.every); err != nil {
			return nil, err
		}
		switch next, err := m.client.GetStore(ctx, &v1.GetBlobStoreRequest{}); {
		case err == nil:
			st = next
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
		return
	}
	row(w, "store", st.GetUri())
	row(w, "endpoint", st.GetEndpoint())
	row(w, "region", st.GetRegion())
	if st.GetLeaving() {
		row(w, "moving to", "the embedded store")
	}
	if st.GetInherited() {
		row(w, "from a backup", "nothing is deleted there; once the old cluster is gone, name the store again with `runink cluster store move`")
	}
	problem := func(what, problem, hint string) {
		if problem != "" {
			row(w, what, problem)
			row(w, "next step", hint)
		}
	}
	problem("problem", st.GetProblem(), st.GetHint())
	for _, b := range st.GetBacklogs() {
		if b.Blobs > 0 {
			row(w, "left on "+b.Node, fmt.Sprintf("%d files, %s", b.Blobs, size(b.Bytes)))
		}
		problem("problem of "+b.Node, b.Problem, b.Hint)
	}
}
