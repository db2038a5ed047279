package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func newLineageEndpointCmd() *cobra.Command {
	req := &v1.SetLineageEndpointRequest{}
	c := &cobra.Command{
		Use: "endpoint HERD", Short: "Show or set the OpenLineage endpoint for a herd's runs", Args: exactArgs(1, "one HERD"),
		Long: `Without flags, show the endpoint and the delivery status. With --to, replace all settings. The endpoint
must be on the herd's egress allow-list. If the endpoint is unavailable, runs continue and their events
are sent later.`,
		Example: `  runink herd egress allow analytics marquez.example.com:5000
  runink lineage endpoint analytics --to http://marquez.example.com:5000
  runink lineage endpoint analytics --to none`,
		RunE: withAPI(func(c *clusterCmd) error {
			files, err := flagFiles(c, "ca")
			if err != nil {
				return err
			}
			req.Herd, req.Ca = c.args[0], files["ca"]
			client, hasOtherSettings := v1.NewOpenLineageServiceClient(c), req.Ca != "" || req.Secret != "" || req.History
			var e *v1.LineageEndpoint
			switch {
			case req.Url == "" && !hasOtherSettings && !c.Flags().Changed("to"):
				e, err = client.GetEndpoint(c.Context(), &v1.GetLineageEndpointRequest{Herd: req.Herd})
			case req.Url == "":
				return badInput(c, "an endpoint URL is required").WithField("--to").WithHint("specify all settings together with --to URL")
			case req.Url == "none" && !hasOtherSettings:
				req.Url = ""
				fallthrough
			default:
				e, err = client.SetEndpoint(c.Context(), req)
			}
			if err != nil {
				return err
			}
			return emitUsing(c, e, printLineageEndpoint)
		}),
	}
	f := c.Flags()
	f.StringVar(&req.Url, "to", "", "endpoint `URL` (default path: /api/v1/lineage), or none to stop sending events")
	f.StringVar(&req.Secret, "secret", "", "`PATH` of the herd secret to send as a bearer token")
	f.String("ca", "", "PEM `FILE` with the root CA for the endpoint's certificate (default: public root CAs)")
	f.BoolVar(&req.History, "history", false, "also send events for earlier runs")
	return withOutputFlag(c)
}

func printLineageEndpoint(w io.Writer, e *v1.LineageEndpoint) {
	row(w, "events are sent to", cmp.Or(e.GetUrl(), "none"))
	if e.GetUrl() == "" {
		return
	}
	printFacts(w, [][2]string{
		{"token in secret", e.GetSecret()},
		{"events delivered", fmt.Sprint(e.GetDelivered())},
		{"last delivery", formatTime(e.GetLastDelivery())},
		{"events dropped", fmt.Sprint(e.GetDropped())},
		{"last drop reason", e.GetDroppedWhy()},
		{"last attempt failed", e.GetProblem()},
		{"next step", e.GetHint()},
	})
}

func newLineagePostCmd() *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: "post FILE", Short: "Import OpenLineage events into the lineage graph and the catalog", Args: exactArgs(1, "one FILE (or - for standard input)"),
		Long: `Read events in the format of OpenLineage's file transport, a sequence of JSON objects, and post them to
the cluster. The command stops at the first rejected event. It is safe to post the same file again.`,
		Example: "  runink lineage post events.jsonl --herd analytics",
		RunE: withAPI(func(c *clusterCmd) error {
			in := c.InOrStdin()
			if c.args[0] != "-" {
				f, err := os.Open(c.args[0])
				if err != nil {
					return badInput(c, "%w", err).WithHint("specify a file with OpenLineage events")
				}
				defer f.Close()
				in = f
			}
			for events, n := json.NewDecoder(in), 0; ; n++ {
				var event json.RawMessage
				err := events.Decode(&event)
				if errors.Is(err, io.EOF) {
					_, err = fmt.Fprintf(c.OutOrStdout(), "%s posted\n", plural(n, "event"))
					return err
				}
				if err != nil {
					err = errs.E(errs.Invalid, "", "invalid JSON: %w", err).WithHint("fix the file and post it again")
				} else {
					_, err = v1.NewOpenLineageServiceClient(c).Post(c.Context(), &v1.PostLineageRequest{Herd: herd, Event: event})
				}
				if err != nil {
					return errs.Wrap(fmt.Sprintf("post event %d of %s", n+1, c.args[0]), err)
				}
			}
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd that the events belong to (default: the API key's herd)")
	return c
}
