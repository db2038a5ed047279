package main

import (
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newRotateTokenKeyCmd() *cobra.Command {
	req := &v1.RotateSigningKeyRequest{}
	c := &cobra.Command{
		Use: "token-key", Short: "Rotate the key that signs slice tokens", Args: cobra.NoArgs,
		Long: `Publish a new signing key for slice tokens. The cluster starts signing with it after one day. The
cluster also rotates this key automatically every 30 days.

With --revoke, the new key is used immediately and all other keys are withdrawn. External systems reject
older tokens as soon as they fetch the keys again. Running steps receive a new token within 8 minutes.`,
		Example: "  runink cluster rotate token-key --revoke",
		RunE: replyPrinter(v1.NewSliceTokenServiceClient, v1.SliceTokenServiceClient.Rotate, req,
			func(w io.Writer, resp *v1.SigningKeys) {
				row(w, "KEY", "SIGNS FROM")
				for _, k := range resp.GetKeys() {
					row(w, k.GetId(), formatTime(k.GetSignsFrom()))
				}
			}),
	}
	c.Flags().BoolVar(&req.Revoke, "revoke", false, "withdraw all other keys immediately, for example if one may be compromised")
	return withOutputFlag(c)
}
