package main

import "github.com/spf13/cobra"

func newClusterRotateCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "rotate", Short: "Replace the cluster's keys while it works",
		Example: "  runink cluster rotate authority\n  runink cluster rotate secrets",
	}
	c.AddCommand(newClusterRotateAuthorityCmd(), newClusterRotateRootCmd(), newClusterRotateSecretsCmd(), newRotateTokenKeyCmd())
	return c
}
