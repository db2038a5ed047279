package main

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func newSSHProxyCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "ssh-proxy job-ID[.NODE]",
		Short: "Connect ssh, scp, sftp or an editor to one of your jobs",
		Long: `Start an SSH server inside a running job, and connect it to standard input and output. The cluster
authenticates both ends, so SSH needs no keys. Add these lines to ~/.ssh/config, and run "ssh job-42":

  Host job-*
    ProxyCommand runink ssh-proxy %h
    StrictHostKeyChecking no
    UserKnownHostsFile /dev/null
    LogLevel ERROR`,
		Example: `  runink ssh-proxy job-42.n3`,
		Args:    exactArgs(1, "job-ID or job-ID.NODE"),
		RunE: func(c *cobra.Command, args []string) error {
			const server = "/bundle/" + job.SSHServerName
			id, node, _ := strings.Cut(strings.TrimPrefix(args[0], "job-"), ".")
			err := execute(c, id, node, &v1.StepShape{}, &v1.StepLaunch{Args: cmdline.AsBytes([]string{server}), PreserveEnv: true}, nil)
			if e, ok := errors.AsType[*errs.Error](err); ok && strings.Contains(e.Error(), server) {
				return e.WithHint("the job's node has no SSH server; use `runink exec %s -- bash`", id)
			}
			return err
		},
	}
	addClientFlags(c)
	return c
}
