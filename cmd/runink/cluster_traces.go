package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/metadata"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/traceparent"
)

func newClusterTracesCmd() *cobra.Command {
	var receiverURL, link string
	c := &cobra.Command{
		Use: "traces", Short: "Show or set the destination for run traces", Args: cobra.NoArgs,
		Long: `The cluster sends one trace per run to an OTLP/HTTP receiver, such as the OpenTelemetry Collector.
Without flags, show the receiver and the delivery status. With --to, send a test span and then replace
all settings. If the receiver is unavailable, the cluster queues spans and runs continue.`,
		Example: `  runink cluster traces
  runink cluster traces --to http://collector.example.com:4318
  runink cluster traces --to none`,
		RunE: withAPI(func(c *clusterCmd) error {
			req, err := tracesRequest(c, receiverURL, link)
			if err != nil {
				return err
			}
			client := v1.NewTraceServiceClient(c)
			var r *v1.TraceReceiver
			if req == nil {
				r, err = client.GetReceiver(c.Context(), &v1.GetTraceReceiverRequest{})
			} else {
				r, err = client.SetReceiver(c.Context(), req)
			}
			if err != nil {
				return err
			}
			return emitUsing(c, r, printTraceReceiver)
		}),
	}
	c.Flags().StringVar(&receiverURL, "to", "", "receiver `URL` (default path: /v1/traces), or none to disable tracing")
	c.Flags().String("ca", "", "PEM `FILE` with the root CA for the receiver's certificate (default: public root CAs)")
	c.Flags().String("headers", "", "`FILE` with secret request headers, one \"Name: value\" per line")
	c.Flags().StringVar(&link, "link", "", "`URL` template for viewing a trace in your backend, with a {trace_id} placeholder")
	return withOutputFlag(c)
}

// tracesRequest returns the change that the command line requests, or nil if it requests no change.
func tracesRequest(c command, receiverURL, link string) (*v1.SetTraceReceiverRequest, error) {
	files, err := flagFiles(c, "ca", "headers")
	switch noOtherSettings := len(files) == 0 && !c.Flags().Changed("link"); {
	case err != nil || noOtherSettings && !c.Flags().Changed("to"):
		return nil, err
	case receiverURL == "":
		return nil, badInput(c, "a receiver URL is required").WithField("--to").WithHint("specify all settings together with --to URL")
	case noOtherSettings && receiverURL == "none":
		return &v1.SetTraceReceiverRequest{}, nil
	}
	req := &v1.SetTraceReceiverRequest{Url: receiverURL, Link: link, Ca: files["ca"], Headers: map[string]string{}}
	for i, line := range strings.Split(files["headers"], "\n") {
		if name, value, ok := strings.Cut(line, ":"); ok {
			req.Headers[strings.TrimSpace(name)] = strings.TrimSpace(value)
		} else if strings.TrimSpace(line) != "" {
			return nil, badInput(c, "line %d has no colon", i+1).WithField("--headers").
				WithHint("write each header in the form Authorization: Bearer TOKEN")
		}
	}
	return req, nil
}

func printTraceReceiver(w io.Writer, r *v1.TraceReceiver) {
	row(w, "traces are sent to", cmp.Or(r.GetUrl(), "none"))
	if r.GetUrl() == "" {
		return
	}
	printFacts(w, [][2]string{
		{"headers", strings.Join(r.GetHeaderNames(), ", ")},
		{"link", r.GetLink()},
		{"records queued", fmt.Sprint(r.GetWaiting())},
		{"records dropped", fmt.Sprint(r.GetDropped())},
		{"last drop reason", r.GetDroppedWhy()},
		{"last delivery failed", r.GetProblem()},
		{"next step", r.GetHint()},
	})
}

// withTraceparent returns the command's context with the caller's span from the TRACEPARENT environment variable. An
// invalid value starts a new trace, as W3C Trace Context requires.
func withTraceparent(c *cobra.Command) context.Context {
	value := strings.TrimSpace(os.Getenv("TRACEPARENT"))
	if _, ok := traceparent.Parse(value); ok {
		return metadata.AppendToOutgoingContext(c.Context(), traceparent.Key, value)
	}
	if value != "" {
		eprintf(c, "warning: ignoring TRACEPARENT: %q does not have the form 00-TRACEID-SPANID-FLAGS\n", value)
	}
	return c.Context()
}
