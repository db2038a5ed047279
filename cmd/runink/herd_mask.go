package main

import (
	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func newHerdMaskCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "mask HERD on|off", Short: "Turn masking of personal data on or off for all of a herd's sinks", Args: exactArgs(2, "HERD on|off"),
		Long: `When masking is on, every sink in the herd masks its pii columns, as if it had mask=true. The setting
applies to runs submitted afterwards. A pipeline with a pii column that cannot be masked is rejected.`,
		Example: "  runink herd mask analytics on",
		RunE: withAPI(func(c *clusterCmd) error {
			if c.args[1] != "on" && c.args[1] != "off" {
				return errs.E(errs.Invalid, "set masking", "expected on or off, got %q", c.args[1]).WithHint("runink herd mask %s on", c.args[0])
			}
			h, err := v1.NewHerdServiceClient(c).Mask(c.Context(), &v1.HerdMaskRequest{Herd: c.args[0], On: c.args[1] == "on"})
			if err != nil {
				return err
			}
			return emitHerds(c, h, h)
		}),
	})
}
