package main

import (
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/admin"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// newSlurmAdminCmd returns the command to which scontrol and sacctmgr hand over the verbs that need an operator.
func newSlurmAdminCmd() *cobra.Command {
	verb := &admin.Command{}
	c := &cobra.Command{
		Use: slurm.AdminCommand + " PROGRAM VERB ARGUMENT…", Short: "Run an administrative verb of scontrol or sacctmgr", Hidden: true, Args: cobra.MinimumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			var api *apiclient.Client
			verb.Process = cmdline.NewProcess(args[0], c.OutOrStdout(), c.ErrOrStderr())
			verb.Stdin = c.InOrStdin()
			verb.Dial = func() (_ grpc.ClientConnInterface, err error) {
				api, err = dialAPI(c)
				return api, err
			}
			code := verb.Run(c.Context(), args[1:])
			if api != nil {
				defer api.Close()
			}
			if code != 0 {
				return clibase.ProgramExit(code)
			}
			return nil
		},
	}
	c.Flags().StringVar(&verb.HostCluster, "cluster", "", "`NAME` of the cluster to which this host belongs")
	c.Flags().BoolVar(&verb.Immediate, "immediate", false, "ask for no confirmation")
	c.Flags().BoolVar(&verb.Quiet, "quiet", false, "print only errors")
	return c
}
