package main

import (
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

func newRotateTokenKeyCmd() *cobra.Command {
	req := &v1.RotateSigningKeyRequest{}
	c := &cobra.Command{
		Use: "token-key", Short: "Replace the key that signs the tokens of slices", Args: cobra.NoArgs,
		Long: `The cluster replaces this key by itself every 30 days. This command publishes a new key, which signs after a day.

With --revoke the new key signs at once, and the other keys are withdrawn. Other systems then refuse earlier tokens
as soon as they read the keys again. A step that is running gets a new token within 8 minutes.`,
		Example: "  runink cluster rotate token-key --revoke",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewSliceTokenServiceClient(api).Rotate(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "KEY", "SIGNS FROM")
				for _, k := range resp.GetKeys() {
					row(w, k.GetId(), when(k.GetSignsFrom()))
				}
			})
		}),
	}
	c.Flags().BoolVar(&req.Revoke, "revoke", false, "withdraw all other keys at once, because one may have been stolen")
	addOutputFlag(c)
	return c
}
