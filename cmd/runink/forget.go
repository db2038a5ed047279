package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pii"
	"github.com/runink/runink/pipeline/llm/chat"
)

func newForgetCmd() *cobra.Command {
	req := &v1.ForgetRequest{}
	var list, local bool
	c := &cobra.Command{
		Use: "forget VALUE...", Short: "Delete what the cluster keeps about a person",
		Long: `Forget deletes the rows in which a pii column has one of the values: from the outputs, dead letters and annotations of a
herd's runs, from the checkpoints of its streams, and from its cached answers of language models. Live streams begin again at the
cleaned checkpoint. It cannot be undone, so try --dry-run first. With - the values are the lines of standard input, which keeps
them out of the shell's history.

The cluster keeps a record of each request, without the values. The command names what it cannot change, such as rows that a run
has published to another system. It ends with an error if a place in the cluster may still have the person.`,
		Example: "  runink forget ann@example.com --herd analytics --reference DSR-1042\n  runink forget 4711 --column customer_id --herd analytics --dry-run\n  runink forget --list",
		RunE: func(c *cobra.Command, args []string) (err error) {
			if req.Values = args; len(args) == 1 && args[0] == "-" {
				text, err := io.ReadAll(c.InOrStdin())
				if err != nil {
					return errs.Wrap("read the values", err)
				}
				req.Values = strings.FieldsFunc(strings.TrimPrefix(string(text), "\uFEFF"), func(r rune) bool { return r == '\n' || r == '\r' })
				req.Values = slices.DeleteFunc(req.Values, func(line string) bool { return strings.TrimSpace(line) == "" })
			}
			switch {
			case list != (len(req.Values) == 0):
				return badUsage(c, "give either values or --list")
			case list:
				return withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
					return listForgettings(c, api, req.Herd)
				})(c, nil)
			case local && req.DryRun:
				return badUsage(c, "--local has no dry run")
			case local:
				return forgetLocally(c, req)
			case req.Herd == "":
				return badUsage(c, "name the herd with --herd")
			}
			return withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error { return forget(c, api, req) })(c, nil)
		},
	}
	addClientFlags(c)
	f := c.Flags()
	f.StringVar(&req.Herd, "herd", "", "the herd whose data it is")
	f.StringSliceVar(&req.Columns, "column", nil, "look in these columns instead of all pii columns")
	f.StringVar(&req.Reference, "reference", "", "what the record says about the request, such as the number of a ticket")
	f.BoolVar(&req.DryRun, "dry-run", false, "count the rows, and change nothing")
	f.BoolVar(&list, "list", false, "show the records of earlier requests")
	f.BoolVar(&local, "local", false, "delete the answers that local runs have cached on this machine, and nothing on a cluster")
	addOutputFlag(c)
	return c
}

func forget(c *cobra.Command, api *apiclient.Client, req *v1.ForgetRequest) error {
	stream, err := v1.NewForgettingServiceClient(api).Forget(c.Context(), req)
	var record *v1.Forgetting
	for err == nil {
		var m *v1.ForgetResponse
		if m, err = stream.Recv(); m.GetRun() == "" {
			if m != nil {
				record = m.Record
			}
			continue
		}
		line := strings.TrimSpace("run " + m.Run + " " + m.Place)
		if m.Rows > 0 {
			line += fmt.Sprintf(": rows: %d", m.Rows)
		}
		if m.RowsByWords > 0 {
			line += fmt.Sprintf(" (%d by words)", m.RowsByWords)
		}
		if m.Remains != "" {
			line += ": " + m.Remains
		}
		fmt.Fprintln(c.ErrOrStderr(), line)
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	err = emit(c, record, func(w io.Writer) {
		if req.DryRun {
			fmt.Fprintf(w, "would delete: output rows %d, dead letters %d, annotations %d, and their cached answers\n", record.GetOutputRows(), record.GetDeadLetters(), record.GetAnnotations())
			if n := record.GetInCheckpoints(); n > 0 {
				fmt.Fprintf(w, "would delete from checkpoints: %d\n", n)
			}
		} else {
			printForgettings(w, record)
		}
		if n := record.GetDeadLettersByWords(); n > 0 {
			fmt.Fprintf(w, "dead letters found by words: %d. They cannot be split into columns, so they may be of other people.\n", n)
		}
	})
	if err == nil && record.GetState() != "complete" {
		return errs.E(errs.Conflict, c.CommandPath(), "some places may still have the person").WithHint("the lines above name them")
	}
	return err
}

func listForgettings(c *cobra.Command, api *apiclient.Client, herd string) error {
	resp, err := v1.NewForgettingServiceClient(api).List(c.Context(), &v1.ListForgettingsRequest{Herd: herd})
	if err != nil {
		return err
	}
	return emit(c, resp, func(w io.Writer) { printForgettings(w, resp.Forgettings...) })
}

func printForgettings(w io.Writer, all ...*v1.Forgetting) {
	row(w, "TIME", "HERD", "BY", "REFERENCE", "STATE", "OUTPUT ROWS", "DEAD LETTERS", "ANNOTATIONS", "CACHED ANSWERS", "IN CHECKPOINTS")
	for _, f := range all {
		row(w, when(f.GetTime()), f.GetHerd(), f.GetBy(), f.GetReference(), f.GetState(), f.GetOutputRows(), f.GetDeadLetters(), f.GetAnnotations(), f.GetCachedAnswers(), f.GetInCheckpoints())
	}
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
	return emit(c, record, func(w io.Writer) { fmt.Fprintf(w, "cached answers deleted: %d\n", record.CachedAnswers) })
}
