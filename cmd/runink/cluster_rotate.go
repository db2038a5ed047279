package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/rotate"
	"github.com/runink/runink/internal/apiclient"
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
func newRotator(c *cobra.Command, api *apiclient.Client, timeout time.Duration) (*rotate.Rotator, error) {
	cfg, name, cc, err := loadContext(c)
	if err != nil {
		return nil, err
	}
	return &rotate.Rotator{API: api, Config: cfg, Name: name, Context: cc, Timeout: timeout, Progress: c.ErrOrStderr()}, nil
}
