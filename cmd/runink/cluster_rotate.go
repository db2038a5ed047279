package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/rotate"
)

func newClusterRotateCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "rotate", Short: "Rotate the cluster's CAs and keys without downtime",
		Example: "  runink cluster rotate authority\n  runink cluster rotate secrets",
	}
	c.AddCommand(newClusterRotateAuthorityCmd(), newClusterRotateRootCmd(), newClusterRotateSecretsCmd(), newRotateTokenKeyCmd())
	return c
}

// newRotator returns a Rotator for the command's context that reports progress on standard error.
func newRotator(c *clusterCmd, timeout time.Duration) (*rotate.Rotator, error) {
	cc, err := loadContext(c)
	if err != nil {
		return nil, err
	}
	return &rotate.Rotator{API: c.Client, Config: cc.cfg, Name: cc.name, Context: cc.Context, Timeout: timeout, Progress: c.ErrOrStderr()}, nil
}
