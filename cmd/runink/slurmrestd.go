package main

import (
	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/restd"
)

func newSlurmrestdCmd() *cobra.Command {
	var listen, certFile, keyFile string
	c := &cobra.Command{
		Use: "slurmrestd", Short: "Serve Slurm's REST API for jobs, nodes and partitions", Args: cobra.NoArgs,
		Long: `Serve the part of Slurm's REST API that portals use, until interrupted.

Each request must have an API key or a session token in the X-SLURM-USER-TOKEN header, and acts with that
token's permissions. The context supplies only the cluster's addresses and CA, and needs no credentials.`,
		Example: "  runink slurmrestd --listen :6820 --cert chain.pem --key key.pem",
		RunE: func(c *cobra.Command, _ []string) error {
			if (certFile == "") != (keyFile == "") {
				return badUsage(c, "--cert and --key must be used together")
			}
			anonymous, err := dialAnonymously(c)
			if err != nil {
				return err
			}
			defer anonymous.Close()
			log := stderrLog(c)
			l, err := restd.Listen(c.Context(), listen, certFile, keyFile, log)
			if err != nil {
				return err
			}
			printLine(c, "Serving Slurm's REST API at", l.Addr())
			return restd.Serve(c.Context(), l, v1.NewJobServiceClient(anonymous), log)
		},
	}
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:6820", "`ADDRESS` to listen on; without --cert, it must be a loopback address")
	c.Flags().StringVar(&certFile, "cert", "", "PEM `FILE` with the TLS certificate chain")
	c.Flags().StringVar(&keyFile, "key", "", "PEM `FILE` with the certificate's private key")
	addClientFlags(c)
	return c
}
