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
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/traceparent"
)

func newClusterTracesCmd() *cobra.Command {
	var to, link string
	c := &cobra.Command{
		Use: "traces", Short: "Show or set where the cluster sends the traces of runs", Args: cobra.NoArgs,
		Long: `The cluster sends one trace for each run to a receiver of OTLP over HTTP, such as the OpenTelemetry collector.
Without flags, the command shows the receiver and the state of the delivery. With --to it sends a test span and then
replaces all settings. While the receiver is away, spans wait in the cluster and runs go on.`,
		Example: `  runink cluster traces
  runink cluster traces --to http://collector.example.com:4318
  runink cluster traces --to none`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			req, err := tracesRequest(c, to, link)
			if err != nil {
				return err
			}
			client := v1.NewTraceServiceClient(api)
			var r *v1.TraceReceiver
			if req == nil {
				r, err = client.GetReceiver(c.Context(), &v1.GetTraceReceiverRequest{})
			} else {
				r, err = client.SetReceiver(c.Context(), req)
			}
			if err != nil {
				return err
			}
			return emit(c, r, func(w io.Writer) { printTraceReceiver(w, r) })
		}),
	}
	c.Flags().StringVar(&to, "to", "", "`URL` of the receiver, with /v1/traces as the default path; none: stop tracing")
	c.Flags().String("ca", "", "PEM `FILE` with the root that signed the receiver's certificate (default: the public roots)")
	c.Flags().String("headers", "", "`FILE` with secret request headers, one \"Name: value\" per line")
	c.Flags().StringVar(&link, "link", "", "`URL` of a trace in your backend, with {trace_id} in place of the id")
	addOutputFlag(c)
	return c
}

// tracesRequest returns the change that the command line asks for, or nil if it asks for none.
func tracesRequest(c *cobra.Command, to, link string) (*v1.SetTraceReceiverRequest, error) {
	files, err := flagFiles(c, "ca", "headers")
	switch alone := len(files) == 0 && !c.Flags().Changed("link"); {
	case err != nil || alone && !c.Flags().Changed("to"):
		return nil, err
	case to == "":
		return nil, errs.E(errs.Invalid, c.CommandPath(), "the receiver is missing").WithField("--to").WithHint("give all settings together with --to URL")
	case alone && to == "none":
		return &v1.SetTraceReceiverRequest{}, nil
	}
	req := &v1.SetTraceReceiverRequest{Url: to, Link: link, Ca: files["ca"], Headers: map[string]string{}}
	for i, line := range strings.Split(files["headers"], "\n") {
		if name, value, ok := strings.Cut(line, ":"); ok {
			req.Headers[strings.TrimSpace(name)] = strings.TrimSpace(value)
		} else if strings.TrimSpace(line) != "" {
			return nil, errs.E(errs.Invalid, c.CommandPath(), "line %d has no colon", i+1).WithField("--headers").
				WithHint("write each header like Authorization: Bearer TOKEN")
		}
	}
	return req, nil
}

func printTraceReceiver(w io.Writer, r *v1.TraceReceiver) {
	row(w, "traces are sent to", cmp.Or(r.GetUrl(), "none"))
	if r.GetUrl() == "" {
		return
	}
	for _, line := range [][2]string{
		{"headers", strings.Join(r.GetHeaderNames(), ", ")},
		{"link", r.GetLink()},
		{"records waiting", fmt.Sprint(r.GetWaiting())},
		{"records dropped", fmt.Sprint(r.GetDropped())},
		{"last loss", r.GetDroppedWhy()},
		{"last delivery failed", r.GetProblem()},
		{"next step", r.GetHint()},
	} {
		if line[1] != "" {
			row(w, line[0], line[1])
		}
	}
}

// withTraceparent returns the command's context with the caller's span from the variable TRACEPARENT. An invalid value
// starts a new trace, as W3C Trace Context prescribes.
func withTraceparent(c *cobra.Command) context.Context {
	value := strings.TrimSpace(os.Getenv("TRACEPARENT"))
	if _, ok := traceparent.Parse(value); ok {
		return metadata.AppendToOutgoingContext(c.Context(), traceparent.Key, value)
	}
	if value != "" {
		fmt.Fprintf(c.ErrOrStderr(), "warning: TRACEPARENT is ignored: %q does not have the form 00-TRACEID-SPANID-FLAGS\n", value)
	}
	return c.Context()
}
