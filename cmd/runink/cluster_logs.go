package main

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func newClusterLogsCmd() *cobra.Command {
	var receiver, caFile string
	c := &cobra.Command{
		Use: "logs", Short: "Show or set the log forwarding destination", Args: cobra.NoArgs,
		Long: `Show where nodes forward slice logs, or change the destination with --to. The receiver must support the
Fluent Forward protocol, as Fluentd, Fluent Bit, Vector and the OpenTelemetry Collector do.

Delivery is at-least-once. If the receiver is unavailable, runs continue, and nodes hold unsent lines
for as long as they retain the log. With fluent:// in place of fluent+tls://, the connection is not encrypted.`,
		Example: "  runink cluster logs --to fluent+tls://logs.example.com:24224\n  runink cluster logs --to none",
		RunE: withAPI(func(c *clusterCmd) error {
			client := v1.NewClusterServiceClient(c)
			var r *v1.LogReceiver
			if caFile != "" && !c.Flags().Changed("to") {
				return errs.E(errs.Invalid, "cluster logs", "--ca requires --to")
			}
			ca, err := readCAFile(c, caFile)
			if err != nil {
				return err
			}
			if c.Flags().Changed("to") {
				if receiver == "none" {
					receiver = ""
				}
				r, err = client.SetLogReceiver(c.Context(), &v1.SetLogReceiverRequest{Receiver: &v1.LogReceiver{Address: receiver, Ca: ca}})
			} else {
				r, err = client.GetLogReceiver(c.Context(), &v1.GetLogReceiverRequest{})
			}
			if err != nil {
				return err
			}
			return emit(c, r, func(w io.Writer) { row(w, "slice logs are sent to", cmp.Or(r.GetAddress(), "none")) })
		}),
	}
	c.Flags().StringVar(&receiver, "to", "", "receiver address, such as fluent+tls://HOST:24224, or none to disable forwarding")
	c.Flags().StringVar(&caFile, "ca", "", "PEM `FILE` with the CA that signed the receiver's certificate (default: public root CAs)")
	return withOutputFlag(c)
}
