package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
)

func newEventsCmd() *cobra.Command {
	req := &v1.WatchEventsRequest{}
	c := &cobra.Command{
		Use:   "events",
		Short: "Show or follow cluster events",
		Long: `Show changes to nodes, runs, slices, herds, tokens, machines, keys, secrets and datasets. By default,
print the events that the control plane still retains (the most recent tens of thousands) and exit. With
--follow, stream new events until Ctrl-C.

Each event has a cursor. --since CURSOR resumes after that event, even across a leader change, without
missing or repeating events. If events are too old to have been retained, the gap is always reported.

With -o json, each event is one JSON object per line. A herd's API key sees only that herd's events.`,
		Example: `  runink events --kind node,run
  runink events --follow -o json
  runink events --follow --since 4711.0`,
		Args: cobra.NoArgs,
		RunE: withAPI(func(c *clusterCmd) error {
			for _, k := range req.Kinds {
				if err := clibase.OneOf("--kind", k, eventKinds()...); err != nil {
					return err
				}
			}
			return showEvents(c, req)
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	c.Flags().BoolVarP(&req.Follow, "follow", "f", false, "stream new events until interrupted")
	c.Flags().StringVar(&req.Since, "since", "", "starting point: an event cursor, now or oldest (default: oldest, or now with --follow)")
	addHerdFilter(c, &req.Herd)
	c.Flags().StringSliceVar(&req.Kinds, "kind", nil, "filter by kind: cluster, node, token, machine, herd, apikey, secret, schedule, run, slice, dataset")
	return c
}

func eventKinds() []string {
	return []string{"cluster", "node", "token", "machine", "herd", "apikey", "secret", "schedule", "run", "slice", "dataset"}
}

func showEvents(c *clusterCmd, req *v1.WatchEventsRequest) error {
	form := outputForm(c)
	if req.Since == "" && req.Follow {
		req.Since = "now"
	}
	show := eventRowPrinter(c.OutOrStdout())
	switch form {
	case "json":
		show = func(e *v1.Event) error { return writeEventJSON(c.OutOrStdout(), e) }
	case "yaml":
		show = func(e *v1.Event) error {
			if _, err := io.WriteString(c.OutOrStdout(), "---\n"); err != nil {
				return err
			}
			return emit(c, e, nil)
		}
	}
	cursor, err := c.Client.Events(c.Context(), req, show)
	if cursor != "" { // a hint for the user; programs read the cursors from the events
		eprintf(c, "to resume from here: runink events --follow --since %s\n", cursor)
	}
	if errors.Is(err, errs.Timeout) && c.Context().Err() != nil {
		return nil // Ctrl-C is the normal way to stop
	}
	return err
}

// writeEventJSON writes an event as one line of JSON. It removes protojson's spacing, which varies between builds,
// so that the output is stable.
func writeEventJSON(w io.Writer, e *v1.Event) error {
	data, err := apiObject{e}.MarshalJSON()
	if err != nil {
		return errs.E(errs.Internal, "print event", "%w", err)
	}
	return compactLine(w, data)
}

// eventRowPrinter returns a function that prints each event as a table row. The column widths are fixed, because the
// rows are not known in advance.
func eventRowPrinter(w io.Writer) func(*v1.Event) error {
	const rowFormat = "%-12s  %-19s  %-8s  %-10s  %-32s  %s\n"
	headerPrinted := false
	return func(e *v1.Event) error {
		if !headerPrinted {
			headerPrinted = true
			if _, err := fmt.Fprintf(w, rowFormat, "CURSOR", "TIME", "KIND", "STATE", "NAME", "MORE"); err != nil {
				return err
			}
		}
		details := e.Message
		if e.Herd != "" && e.Kind != "herd" {
			details = joinNonEmpty(", ", details, "herd "+e.Herd)
		}
		if e.Principal != "" {
			details = joinNonEmpty(", ", details, "by "+e.Principal)
		}
		_, err := fmt.Fprintf(w, rowFormat, e.Cursor, formatTime(e.Time), e.Kind, e.State, e.Name, details)
		return err
	}
}

func joinNonEmpty(sep, a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + sep + b
}
