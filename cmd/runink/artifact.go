package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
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
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/spreadsheet"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/engine"
)

func newArtifactCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "artifact", Short: "Fetch what runs wrote",
		Example: "  runink artifact get 1hkz3v0c8q2m4x7a/late -o late.jsonl",
	}
	addClientFlags(c)
	c.AddCommand(newArtifactListCmd(), newArtifactGetCmd())
	return c
}

func newArtifactListCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "list RUN", Short: "List the outputs of a run", Args: exactArgs(1, "one RUN"),
		Example: "  runink artifact list 1hkz3v0c8q2m4x7a",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			r, err := v1.NewRunServiceClient(api).Get(c.Context(), &v1.GetRunRequest{Id: args[0]})
			if err != nil {
				return err
			}
			return emit(c, r, func(w io.Writer) { printOutputs(w, r) })
		}),
	}
	addOutputFlag(c)
	return c
}

func newArtifactGetCmd() *cobra.Command {
	var file string
	var open, bundle, spreadsheet bool
	c := &cobra.Command{
		Use:   "get RUN/SINK",
		Short: "Fetch an output of a run, or its bundle",
		Long: `Get writes an output of a run to standard output, or to a file with -o. Every part is
checked against the digest that the run's commit names; a file appears only when it is
complete. With --bundle it fetches what the run ran: the file can be submitted again.

A viewer gets an output with its pii columns masked, and a note that says so.

A spreadsheet runs a cell of a CSV file that begins with = + - or @ as a formula, whoever wrote its
text. With --spreadsheet such cells get an apostrophe before them; numbers stay.`,
		Example: `  runink artifact get 1hkz3v0c8q2m4x7a/late | head
  runink artifact get 1hkz3v0c8q2m4x7a/late -o late.jsonl
  runink artifact get 1hkz3v0c8q2m4x7a --bundle -o flights.bundle`,
		Args: exactArgs(1, "one RUN/SINK"),
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			id, block, ok := strings.Cut(args[0], "/")
			switch {
			case bundle && spreadsheet:
				return errs.E(errs.Invalid, c.CommandPath(), "a bundle is no CSV file").WithField("--spreadsheet").WithHint("leave out --bundle or --spreadsheet")
			case bundle && open:
				return errs.E(errs.Invalid, c.CommandPath(), "a bundle has no sealed rows").WithField("--open").WithHint("leave out --bundle or --open")
			case bundle && ok:
				return errs.E(errs.Invalid, c.CommandPath(), "%q is not RUN", args[0]).WithHint("a run has one bundle: `runink artifact get %s --bundle`", id)
			case !bundle && (!ok || block == ""):
				return errs.E(errs.Invalid, c.CommandPath(), "%q is not RUN/SINK", args[0]).WithHint("`runink artifact list RUN` shows them")
			}
			r, err := v1.NewRunServiceClient(api).Get(c.Context(), &v1.GetRunRequest{Id: id})
			if err != nil {
				return err
			}
			if bundle {
				return fetchTo(c, file, func(w io.Writer) error { return fetchBlob(c.Context(), api, r.Id, r.BundleDigest, w) })
			}
			out, err := outputOf(r, block)
			if err != nil {
				return err
			}
			if spreadsheet && (open || strings.Contains(out.Uri, "{")) {
				return errs.E(errs.Invalid, c.CommandPath(), "%s is not one CSV file", args[0]).WithField("--spreadsheet").WithHint("leave out --spreadsheet, and import the cells as text")
			}
			if open {
				return openRejected(c.Context(), api, r.Id, out.Block, file, c.OutOrStdout())
			}
			if strings.Contains(out.Uri, "{") {
				return fetchFiles(c, api, r, out, file)
			}
			return fetchTo(c, file, func(w io.Writer) error {
				if spreadsheet {
					return fetchForSpreadsheet(c.Context(), api, r, out, noteMasks(c), w)
				}
				return fetchOutput(c.Context(), api, r, out, noteMasks(c), w)
			})
		}),
	}
	c.Flags().StringVarP(&file, "output", "o", "", "file to write (default: standard output), or folder for an output of many files")
	c.Flags().BoolVar(&bundle, "bundle", false, "fetch the bundle that the run ran")
	c.Flags().BoolVar(&spreadsheet, "spreadsheet", false, "have no cell of a CSV file run as a formula")
	c.Flags().BoolVar(&open, "open", false, "unseal what the rows of a dead-letter file held; recorded in the audit log")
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
		return nil, errs.E(errs.Conflict, "get artifact", "run %s is %s, and has published nothing", r.Id, r.State).WithHint("runink watch %s", r.Id)
	}
	return nil, errs.E(errs.NotFound, "get artifact", "run %s has no output %q", r.Id, block).WithHint("its outputs: %s", strings.Join(names, ", "))
}

// fetchTo gives fetch standard output, or a file that appears only when it is complete.
func fetchTo(c *cobra.Command, file string, fetch func(io.Writer) error) error {
	if file == "" || file == "-" {
		return fetch(c.OutOrStdout())
	}
	return engine.WriteFile(c.Context(), file, engine.FileModeSink, fetch)
}

// fetchFiles writes an output that is a file for each value into a folder.
func fetchFiles(c *cobra.Command, api *apiclient.Client, run *v1.Run, out *v1.RunOutput, dir string) (err error) {
	const op = "get artifact"
	if dir == "" || dir == "-" {
		return errs.E(errs.Invalid, op, "%s/%s is many files, %s", run.Id, out.Block, out.Uri).WithField("--output").WithHint("name a folder for them: -o DIR")
	}
	f, err := os.CreateTemp("", "runink-files-")
	if err != nil {
		return errs.E(errs.Exhausted, op, "%w", err).WithHint("set TMPDIR to a folder that can be written")
	}
	defer func() { err = errors.Join(err, os.Remove(f.Name())) }()
	if err := fetchOutput(c.Context(), api, run, out, noteMasks(c), f); err != nil {
		return errors.Join(err, f.Close())
	}
	return engine.Unpack(c.Context(), f, dir, out.Uri)
}

// noteMasks returns what tells the user, once, that columns are masked.
func noteMasks(c *cobra.Command) func(columns []string) {
	told := false
	return func(columns []string) {
		if !told {
			fmt.Fprintf(c.ErrOrStderr(), "note: personal data is masked: %s. Runners and admins of the herd get it as it is.\n", strings.Join(columns, ", "))
		}
		told = true
	}
}

// fetchOutput writes the parts of an output one after the other. Each CSV part has a
// header; they are one file with one header.
func fetchOutput(ctx context.Context, api *apiclient.Client, run *v1.Run, out *v1.RunOutput, masked func([]string), w io.Writer) error {
	var csv *oneHeader
	if len(out.Parts) > 1 {
		sink, err := sinkBlock(ctx, api, run, out.Block)
		if err != nil {
			return err
		}
		if sink.Format == "csv" {
			csv = &oneHeader{w: w, output: out.Block}
			w = csv
		}
	}
	for _, p := range out.Parts {
		if err := fetchPart(ctx, api, run.Id, p.Digest, masked, w); err != nil {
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

// fetchForSpreadsheet is fetchOutput for a program that would run cells as formulas.
func fetchForSpreadsheet(ctx context.Context, api *apiclient.Client, run *v1.Run, out *v1.RunOutput, masked func([]string), w io.Writer) error {
	sink, err := sinkBlock(ctx, api, run, out.Block)
	if err != nil {
		return err
	}
	if sink.Format != "csv" || sink.How().Compression != "" {
		return errs.E(errs.Invalid, "get artifact", "%s/%s is no plain CSV file, but %s", run.Id, out.Block, out.Uri).WithField("--spreadsheet").
			WithHint("leave out --spreadsheet, and import the cells as text")
	}
	s := spreadsheet.NewWriter(w, engine.Separator(sink))
	if err := fetchOutput(ctx, api, run, out, masked, s); err != nil {
		return err
	}
	return s.Close()
}

// sinkBlock returns a run's sink as the plan has it: format= and delimiter= say more than the name of its
// file.
func sinkBlock(ctx context.Context, api *apiclient.Client, run *v1.Run, sink string) (*plan.Block, error) {
	var ran *bundle.Bundle
	err := readFetched(func(w io.Writer) error { return fetchBlob(ctx, api, run.Id, run.BundleDigest, w) },
		func(r io.Reader) (err error) {
			ran, err = bundle.Read(r)
			return err
		})
	if err != nil {
		return nil, errs.Wrap("read the plan of run "+run.Id, err)
	}
	for i := range ran.Plan.Blocks {
		if b := &ran.Plan.Blocks[i]; b.Name == sink {
			return b, nil
		}
	}
	return nil, errs.E(errs.Corrupt, "get artifact", "the plan of run %s has no sink %q", run.Id, sink)
}

// readFetched has read take what fetch writes. When read has enough, the rest is not fetched.
func readFetched(fetch func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	fetched := make(chan error, 1)
	go func() {
		err := fetch(w)
		fetched <- errors.Join(err, w.CloseWithError(err))
	}()
	err := read(r)
	stopped := errors.New("enough was read")
	if bad := errors.Join(r.CloseWithError(stopped), <-fetched); err == nil && !errors.Is(bad, stopped) {
		err = bad
	}
	return err
}

// fetchBlob writes one blob, going on elsewhere where a control node fails, and checks its
// digest.
func fetchBlob(ctx context.Context, api *apiclient.Client, run, digest string, w io.Writer) error {
	return fetchPart(ctx, api, run, digest, nil, w)
}

// fetchPart is fetchBlob that also takes a masked copy, if masked is not nil. It tells masked the columns then. A copy has
// no digest to check.
func fetchPart(ctx context.Context, api *apiclient.Client, run, digest string, masked func(columns []string), w io.Writer) error {
	sum, copied := sha256.New(), false
	var at int64
	for broken := 0; ; {
		s, err := v1.NewArtifactServiceClient(api).Download(ctx, &v1.DownloadBlobRequest{Digest: digest, Offset: at, Run: run, AcceptMasked: masked != nil})
		for err == nil {
			var m *v1.DownloadBlobResponse
			if m, err = s.Recv(); err != nil {
				break
			}
			if at > 0 && copied != (len(m.MaskedColumns) > 0) {
				return errs.E(errs.Conflict, "get artifact", "your role in the herd has changed during the download").WithHint("fetch it again")
			}
			if broken, copied = 0, len(m.MaskedColumns) > 0; copied && masked != nil {
				masked(m.MaskedColumns)
			}
			sum.Write(m.Data)
			at += int64(len(m.Data))
			if _, err := w.Write(m.Data); err != nil {
				return errs.Wrap("get artifact", err)
			}
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if broken++; broken > 10 || !errors.Is(err, errs.Unavailable) {
			return err
		}
		if err := pause(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	if got := "sha256:" + hex.EncodeToString(sum.Sum(nil)); got != digest && !copied {
		return errs.E(errs.Corrupt, "get artifact", "the content has digest %s, the commit names %s", got, digest).WithHint("fetch it again")
	}
	return nil
}
