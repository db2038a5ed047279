package main

import (
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newClusterRotateSecretsCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "secrets", Short: "Rotate the secrets encryption key and the recovery key", Args: cobra.NoArgs,
		Long: `Rotate the key that encrypts the cluster's secrets, and the recovery key along with it. Every control
node stores this key on its disk, so rotate it after you remove a control node. Always run "runink node
remove NAME" first, even if the node's disk was lost. All control nodes must be up.

The new recovery key is shown only once. The cluster stays available while it re-encrypts its secrets,
which takes a moment; backups cannot be taken during that time. Existing backups still require the old
recovery key.`,
		Example: "  runink cluster rotate secrets",
		RunE:    withAPI(rotateSecrets),
	})
}

func rotateSecrets(c *clusterCmd) error {
	r, err := newRotator(c, 0)
	if err != nil {
		return err
	}
	return r.Secrets(c.Context(), func(resp *v1.RotateSecretsResponse) error { return printRecoveryKey(c, resp) })
}

func printRecoveryKey(c command, resp *v1.RotateSecretsResponse) error {
	if err := emit(c, resp, func(w io.Writer) {
		row(w, "recovery key", resp.GetRecoveryKey())
		row(w, "id", resp.GetSealingKey())
		row(w, "previous id", resp.GetFormerSealingKey())
	}); err != nil {
		return err
	}
	eprintf(c, "The recovery key is shown only once. Store it offline. Existing backups still require the old key.\n")
	if resp.GetBegan() != nil {
		eprintf(c, "This key is from the rotation that started at %s, whose response was lost. No new rotation was started.\n"+
			"If a control node has been removed since then, run the command again.\n", formatTime(resp.GetBegan()))
	}
	return nil
}
