package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/data/spreadsheet"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/engine/files"
)

func newArtifactCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "artifact", Short: "List and download the outputs of runs",
		Example: "  runink artifact get 1hkz3v0c8q2m4x7a/late -o late.jsonl",
	}, newArtifactListCmd(), newArtifactGetCmd())
}

func newArtifactListCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "list RUN", Short: "List the outputs of a run", Args: exactArgs(1, "one RUN"),
		Example: "  runink artifact list 1hkz3v0c8q2m4x7a",
		RunE: withAPI(func(c *clusterCmd) error {
			return emitReply(c, v1.NewRunServiceClient(c).Get, &v1.GetRunRequest{Id: c.args[0]}, printOutputs)
		}),
	})
}

func newArtifactGetCmd() *cobra.Command {
	var file string
	var decrypt, bundle, spreadsheet bool
	c := &cobra.Command{
		Use:   "get RUN/SINK",
		Short: "Download an output or the bundle of a run",
		Long: `Write an output of a run to standard output, or to a file with -o. Every part is verified against the
digest in the run's commit, and the file is created only when the download is complete. With --bundle,
download the bundle that the run executed, which you can submit again.

Users with the viewer role receive outputs with pii columns masked, and a note about the masking.

Spreadsheet applications evaluate any CSV cell that starts with = + - or @ as a formula, regardless of
where the text came from. --spreadsheet prefixes such cells with an apostrophe; numbers are unchanged.`,
		Example: `  runink artifact get 1hkz3v0c8q2m4x7a/late | head
  runink artifact get 1hkz3v0c8q2m4x7a/late -o late.jsonl
  runink artifact get 1hkz3v0c8q2m4x7a --bundle -o flights.bundle`,
		Args: exactArgs(1, "one RUN/SINK"),
		RunE: withAPI(func(c *clusterCmd) error {
			id, block, ok := strings.Cut(c.args[0], "/")
			switch {
			case bundle && spreadsheet:
				return badInput(c, "a bundle is not a CSV file").WithField("--spreadsheet").WithHint("omit either --bundle or --spreadsheet")
			case bundle && decrypt:
				return badInput(c, "a bundle has no encrypted rows").WithField("--open").WithHint("omit either --bundle or --open")
			case bundle && ok:
				return badInput(c, "expected RUN, got %q", c.args[0]).WithHint("a run has only one bundle; run `runink artifact get %s --bundle`", id)
			case !bundle && (!ok || block == ""):
				return badInput(c, "expected RUN/SINK, got %q", c.args[0]).WithHint("run `runink artifact list RUN` to list the outputs")
			}
			r, err := v1.NewRunServiceClient(c).Get(c.Context(), &v1.GetRunRequest{Id: id})
			if err != nil {
				return err
			}
			if bundle {
				return fetchTo(c, file, files.ModeShared, func(w io.Writer) error { return fetchBlob(c.Context(), c.Client, r.Id, r.BundleDigest, w) })
			}
			out, err := outputOf(r, block)
			if err != nil {
				return err
			}
			if out.External && r.State != "succeeded" {
				return errs.E(errs.NotFound, "get artifact", "the cluster keeps no copy of %s, and its rows may not be in %s, because the run's state is %s", c.args[0], out.Uri, r.State).
					WithHint("run `runink explain %s` to see why", r.Id)
			}
			if out.External {
				return errs.E(errs.NotFound, "get artifact", "the cluster keeps no copy of %s; its %d rows are in %s", c.args[0], out.Rows, out.Uri).
					WithHint("read them from there, for example with: %s", overview.ShowCommand(out))
			}
			if strings.HasPrefix(out.Uri, plan.TableScheme) && len(out.Parts) > 1 {
				return errs.E(errs.Invalid, "get artifact", "%s consists of %d Parquet files", c.args[0], len(out.Parts)).
					WithHint(`read the table with: runink sql "FROM read('%s')" --herd %s --out FILE`, out.Uri, r.Herd)
			}
			if spreadsheet && (decrypt || strings.Contains(out.Uri, "{")) {
				return badInput(c, "%s is not a single CSV file", c.args[0]).WithField("--spreadsheet").WithHint("omit --spreadsheet and import the cells as text")
			}
			if decrypt {
				return openRejected(c.Context(), c.Client, r.Id, out.Block, file, c.OutOrStdout())
			}
			if strings.Contains(out.Uri, "{") {
				return fetchFiles(c, r, out, file)
			}
			return fetchTo(c, file, modeOf(out), func(w io.Writer) error {
				if spreadsheet {
					return fetchForSpreadsheet(c.Context(), c.Client, r, out, noteMasks(c), w)
				}
				return fetchOutput(c.Context(), c.Client, r, out, noteMasks(c), w)
			})
		}),
	}
	c.Flags().StringVarP(&file, "output", "o", "", "output file, or directory for a multi-file output (default: standard output)")
	c.Flags().BoolVar(&bundle, "bundle", false, "download the run's bundle")
	c.Flags().BoolVar(&spreadsheet, "spreadsheet", false, "escape CSV cells that a spreadsheet would evaluate as formulas")
	c.Flags().BoolVar(&decrypt, "open", false, "decrypt the rows of a dead-letter file (recorded in the audit log)")
	return c
}

func outputOf(r *v1.Run, block string) (*v1.RunOutput, error) {
	var names []string
	for _, o := range r.Outputs {
		if o.Block == block {
			return o, nil
		}
		names = append(names, o.Block)
	}
	if r.State != "succeeded" {
		return nil, errs.E(errs.Conflict, "get artifact", "run %s is %s and has not published any output", r.Id, r.State).WithHint("runink watch %s", r.Id)
	}
	return nil, errs.E(errs.NotFound, "get artifact", "run %s has no output %q", r.Id, block).WithHint("available outputs: %s", strings.Join(names, ", "))
}

// modeOf returns the mode of a downloaded output.
func modeOf(out *v1.RunOutput) os.FileMode {
	if out.IsPublic {
		return files.ModeShared
	}
	return files.ModePrivate
}

// fetchTo passes the download's destination to fetch. The destination is standard output if file is "" or "-".
// Otherwise it is the named file, which is created atomically when fetch succeeds.
func fetchTo(c command, file string, mode os.FileMode, fetch func(io.Writer) error) error {
	if file == "" || file == "-" {
		return fetch(c.OutOrStdout())
	}
	return files.WriteFile(c.Context(), file, mode, fetch)
}

// fetchFiles writes a partitioned output, which has one file per partition value, into a directory.
func fetchFiles(c *clusterCmd, run *v1.Run, out *v1.RunOutput, dir string) (err error) {
	const op = "get artifact"
	if dir == "" || dir == "-" {
		return errs.E(errs.Invalid, op, "%s/%s consists of multiple files (%s)", run.Id, out.Block, out.Uri).WithField("--output").WithHint("specify a directory with -o DIR")
	}
	f, err := os.CreateTemp("", "runink-files-")
	if err != nil {
		return errs.E(errs.Exhausted, op, "%w", err).WithHint("set TMPDIR to a writable directory")
	}
	defer func() { err = errors.Join(err, os.Remove(f.Name())) }()
	if err := fetchOutput(c.Context(), c.Client, run, out, noteMasks(c), f); err != nil {
		return errors.Join(err, f.Close())
	}
	return files.Unpack(c.Context(), f, dir, out.Uri, modeOf(out))
}

// noteMasks returns a callback that tells the user which columns are masked. It prints the note only once.
func noteMasks(c command) func(columns []string) {
	printed := false
	return func(columns []string) {
		if !printed {
			eprintf(c, "note: personal data is masked: %s. Runners and admins of the herd receive the unmasked values.\n", strings.Join(columns, ", "))
		}
		printed = true
	}
}

// fetchOutput concatenates the parts of an output. Each CSV part has its own header, and only the first header is
// written.
func fetchOutput(ctx context.Context, api *apiclient.Client, run *v1.Run, out *v1.RunOutput, onMasked func([]string), w io.Writer) error {
	var csv *csvMerger
	if len(out.Parts) > 1 {
		sink, err := sinkBlock(run, out.Block)
		if err != nil {
			return err
		}
		if sink.Format == "csv" {
			csv = &csvMerger{w: w, output: out.Block}
			w = csv
		}
	}
	for _, p := range out.Parts {
		if err := fetchPart(ctx, api, run.Id, p.Digest, onMasked, w); err != nil {
			return err
		}
		if csv == nil {
			continue
		}
		if err := csv.endPart(); err != nil {
			return err
		}
	}
	return nil
}

// fetchForSpreadsheet is like fetchOutput but escapes cells that a spreadsheet would evaluate as formulas.
func fetchForSpreadsheet(ctx context.Context, api *apiclient.Client, run *v1.Run, out *v1.RunOutput, onMasked func([]string), w io.Writer) error {
	sink, err := sinkBlock(run, out.Block)
	if err != nil {
		return err
	}
	if sink.Format != "csv" || sink.FileOptions().Compression != "" {
		return errs.E(errs.Invalid, "get artifact", "%s/%s is not a plain CSV file (%s)", run.Id, out.Block, out.Uri).WithField("--spreadsheet").
			WithHint("omit --spreadsheet and import the cells as text")
	}
	s := spreadsheet.NewWriter(w, files.Separator(sink))
	if err := fetchOutput(ctx, api, run, out, onMasked, s); err != nil {
		return err
	}
	return s.Close()
}

// sinkBlock returns how a sink has written its files. The file name is not enough to determine the format, because
// format= and delimiter= override it.
func sinkBlock(run *v1.Run, sink string) (*plan.Block, error) {
	for _, b := range run.Blocks {
		if b.Name == sink {
			return &plan.Block{Name: sink, Format: b.Format, ReadOptions: &plan.ReadOptions{Delimiter: b.Delimiter, Compression: b.Compression}}, nil
		}
	}
	return nil, errs.E(errs.Unavailable, "get artifact", "the format of %s/%s is unknown, because the run's bundle is unavailable", run.Id, sink).
		WithHint("try again when all control nodes are running")
}

// readFetched pipes the output of fetch into read. If read returns early, the download is aborted.
func readFetched(fetch func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	fetched := make(chan error, 1)
	go func() {
		err := fetch(w)
		fetched <- errors.Join(err, w.CloseWithError(err))
	}()
	err := read(r)
	errReaderDone := errors.New("reader has finished")
	if fetchErr := errors.Join(r.CloseWithError(errReaderDone), <-fetched); err == nil && !errors.Is(fetchErr, errReaderDone) {
		err = fetchErr
	}
	return err
}

// fetchBlob writes one blob to w and verifies its digest. If a control node fails, the download resumes on another
// one.
func fetchBlob(ctx context.Context, api *apiclient.Client, run, digest string, w io.Writer) error {
	return fetchPart(ctx, api, run, digest, nil, w)
}

// fetchPart is like fetchBlob. If onMasked is not nil, the server may send a copy in which personal data is masked,
// and fetchPart then passes the names of the masked columns to onMasked. A masked copy differs from the stored blob,
// so its digest is not verified.
func fetchPart(ctx context.Context, api *apiclient.Client, run, digest string, onMasked func(columns []string), w io.Writer) error {
	sum, isMasked := sha256.New(), false
	var offset int64
	for failures := 0; ; {
		s, err := v1.NewArtifactServiceClient(api).Download(ctx, &v1.DownloadBlobRequest{Digest: digest, Offset: offset, Run: run, AcceptMasked: onMasked != nil})
		for err == nil {
			var m *v1.DownloadBlobResponse
			if m, err = s.Recv(); err != nil {
				break
			}
			if offset > 0 && isMasked != (len(m.MaskedColumns) > 0) {
				return errs.E(errs.Conflict, "get artifact", "your role in the herd changed during the download").WithHint("retry the download")
			}
			failures, isMasked = 0, len(m.MaskedColumns) > 0
			if isMasked && onMasked != nil {
				onMasked(m.MaskedColumns)
			}
			sum.Write(m.Data)
			offset += int64(len(m.Data))
			if _, err := w.Write(m.Data); err != nil {
				return errs.Wrap("get artifact", err)
			}
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if failures++; failures > 10 || !errors.Is(err, errs.Unavailable) {
			return err
		}
		if err := retry.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	if got := blobdir.Digest(sum); got != digest && !isMasked {
		return errs.E(errs.Corrupt, "get artifact", "the content has digest %s, but the commit specifies %s", got, digest).WithHint("retry the download")
	}
	return nil
}
