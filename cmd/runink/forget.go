package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/llm/chat"
)

func newForgetCmd() *cobra.Command {
	req := &v1.ForgetRequest{}
	var list, local bool
	c := &cobra.Command{
		Use: "forget VALUE...", Short: "Erase a person's data from the cluster",
		Long: `Delete every row in which a pii column has one of the given values, also as a word within text. The command
covers a herd's tables, the outputs, dead letters and annotations of its runs, the checkpoints of its streams,
and its cached language model responses. Running streams restart from the cleaned checkpoint.

It also deletes the uploaded inputs and the logs that may have a value, redacts query texts and parameters,
and removes the old copies from the disks of all nodes. A restore repeats the erasure.

This cannot be undone, so try --dry-run first. Pass - to read one value per line from standard input,
which keeps the values out of your shell history.

The cluster keeps a record of each request, without the values. The command lists the data that it cannot
change, such as rows that a run has published to another system. It fails if the person's data may still
exist anywhere in the cluster.`,
		Example: "  runink forget ann@example.com --herd analytics --reference DSR-1042\n  runink forget 4711 --column customer_id --herd analytics --dry-run\n  runink forget --list",
		RunE: func(c *cobra.Command, args []string) (err error) {
			req.Values = args
			if len(args) == 1 && args[0] == "-" {
				text, err := io.ReadAll(c.InOrStdin())
				if err != nil {
					return errs.Wrap("read values", err)
				}
				req.Values = strings.FieldsFunc(strings.TrimPrefix(string(text), "\uFEFF"), func(r rune) bool { return r == '\n' || r == '\r' })
				req.Values = slices.DeleteFunc(req.Values, func(line string) bool { return strings.TrimSpace(line) == "" })
			}
			switch {
			case list != (len(req.Values) == 0):
				return badUsage(c, "specify either values or --list")
			case list:
				return withAPI(func(c *clusterCmd) error {
					return listForgetRecords(c, req.Herd)
				})(c, nil)
			case local && req.DryRun:
				return badUsage(c, "--dry-run cannot be combined with --local")
			case local:
				return forgetLocally(c, req)
			case req.Herd == "":
				return badUsage(c, "--herd is required")
			}
			return withAPI(func(c *clusterCmd) error { return forget(c, req) })(c, nil)
		},
	}
	addClientFlags(c)
	f := c.Flags()
	f.StringVar(&req.Herd, "herd", "", "herd that owns the data")
	f.StringSliceVar(&req.Columns, "column", nil, "columns to search (default: all pii columns)")
	f.StringVar(&req.Reference, "reference", "", "reference to store in the request's record, such as a ticket number")
	f.BoolVar(&req.DryRun, "dry-run", false, "count matching rows without deleting them")
	f.BoolVar(&list, "list", false, "list earlier requests")
	f.BoolVar(&local, "local", false, "delete only the model responses that local runs cached on this machine")
	return withOutputFlag(c)
}

func forget(c *clusterCmd, req *v1.ForgetRequest) error {
	stream, err := v1.NewForgettingServiceClient(c).Forget(c.Context(), req)
	var record *v1.Forgetting
	for err == nil {
		var m *v1.ForgetResponse
		if m, err = stream.Recv(); m.GetRun()+m.GetPlace()+m.GetRemains() == "" {
			if m != nil {
				record = m.Record
			}
			continue
		}
		line := strings.TrimSpace("run " + m.Run + " " + m.Place)
		if m.Run == "" {
			line = m.Place
		}
		if m.Rows > 0 {
			line += fmt.Sprintf(": rows: %d", m.Rows)
		}
		if m.RowsByWords > 0 {
			line += fmt.Sprintf(" (%d by text match)", m.RowsByWords)
		}
		if m.Remains != "" {
			line += ": " + m.Remains
		}
		eprintLine(c, line)
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	err = emit(c, record, func(w io.Writer) {
		if req.DryRun {
			fmt.Fprintf(w, "would delete: output rows %d, dead letters %d, annotations %d, and their cached responses\n", record.GetOutputRows(), record.GetDeadLetters(), record.GetAnnotations())
			if n := record.GetInCheckpoints(); n > 0 {
				fmt.Fprintf(w, "would delete from checkpoints: %d\n", n)
			}
		} else {
			printForgetRecords(w, record)
		}
		if n := record.GetDeadLettersByWords(); n > 0 {
			fmt.Fprintf(w, "dead letters found by text match: %d. They cannot be split into columns, so they may belong to other people.\n", n)
		}
	})
	if err == nil && record.GetState() != "complete" {
		return errs.E(errs.Conflict, c.CommandPath(), "the person's data may still exist in some locations").WithHint("see the locations listed above")
	}
	return err
}

func listForgetRecords(c *clusterCmd, herd string) error {
	return emitReply(c, v1.NewForgettingServiceClient(c).List, &v1.ListForgettingsRequest{Herd: herd}, func(w io.Writer, resp *v1.ListForgettingsResponse) {
		printForgetRecords(w, resp.Forgettings...)
	})
}

func printForgetRecords(w io.Writer, all ...*v1.Forgetting) {
	row(w, "TIME", "HERD", "BY", "REFERENCE", "STATE", "OUTPUT ROWS", "DEAD LETTERS", "ANNOTATIONS", "CACHED ANSWERS", "IN CHECKPOINTS", "OTHER COPIES", "BACKUPS EXPIRE")
	for _, f := range all {
		row(w, formatTime(f.GetTime()), f.GetHerd(), f.GetBy(), f.GetReference(), f.GetState(), f.GetOutputRows(), f.GetDeadLetters(), f.GetAnnotations(), f.GetCachedAnswers(), f.GetInCheckpoints(),
			f.GetOtherCopies(), formatTime(f.GetBackupsExpire()))
	}
}

// reapplyErasures repeats the erasures that a restore has undone, and lists them.
func reapplyErasures(c *clusterCmd) error {
	resp, err := v1.NewForgettingServiceClient(c).Reapply(c.Context(), &v1.ReapplyForgettingsRequest{})
	if errors.Is(err, errs.Unimplemented) { // The leader has not been upgraded yet.
		printLine(c, "Repeat the erasures that `runink forget --list` shows as undone.")
		return nil
	}
	if err != nil || len(resp.GetForgettings()) == 0 {
		return errs.Wrap("repeat erasures", err)
	}
	printLine(c, "\nThese erasures are later than the backup. The files that they have deleted may be listed above as lost.")
	w := newTableWriter(c.OutOrStdout())
	printForgetRecords(w, resp.GetForgettings()...)
	if err := w.Flush(); err != nil {
		return err
	}
	if slices.ContainsFunc(resp.GetForgettings(), func(f *v1.Forgetting) bool { return f.GetState() != "complete" }) {
		printLine(c, "The backup is restored, but not all erasures are complete again. Repeat the others with `runink forget`.")
	}
	return nil
}

func forgetLocally(c *cobra.Command, req *v1.ForgetRequest) error {
	record, values := &v1.Forgetting{State: "complete"}, slices.Clone(req.Values)
	for _, column := range req.Columns {
		for _, value := range req.Values {
			values = append(values, annotation.KeyPart(column, value))
		}
	}
	for _, value := range values {
		n, err := chat.ForgetLocal(pii.Subject(value))
		if err != nil {
			return err
		}
		record.CachedAnswers += int64(n)
	}
	return emitf(c, record, "cached responses deleted: %d\n", record.CachedAnswers)
}
