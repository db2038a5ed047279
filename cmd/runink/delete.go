package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newDeleteCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "delete RUN…", Short: "Delete finished runs with their outputs and lineage",
		Long: `Delete finished runs and their lineage. Their bundles, inputs and outputs are also deleted unless another
run references them. Old runs are deleted automatically; see "runink cluster retention".`,
		Example: "  runink delete 1hkz3v0c8q2m4x7a",
		Args:    cobra.MinimumNArgs(1),
		RunE: withAPI(func(c *clusterCmd) error {
			for _, id := range c.args {
				if err := invoke(c, v1.NewRunServiceClient(c).Delete, &v1.DeleteRunRequest{Id: id}); err != nil {
					return err
				}
			}
			return emitJSON(c, map[string][]string{"deleted": c.args}, func(w io.Writer) {
				for _, id := range c.args {
					fmt.Fprintf(w, "deleted run %s\n", id)
				}
			})
		}),
	}
	addClientFlags(c)
	return withOutputFlag(c)
}
