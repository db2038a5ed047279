package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

// methodArgs accepts either VERB KIND or SERVICE/METHOD.
func methodArgs(c *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nil
	}
	return exactArgs(2, "VERB KIND or SERVICE/METHOD")(c, args)
}

func newAuthCanICmd() *cobra.Command {
	req := &v1.CanIRequest{}
	c := &cobra.Command{
		Use: "can-i VERB KIND", Short: "Check whether you are allowed to call an API method", Args: methodArgs,
		Example: "  runink auth can-i submit run --herd analytics\n  runink auth can-i NodeService/Drain",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Method = strings.Join(c.args, " ")
			return emitReply(c, v1.NewIdentityServiceClient(c).CanI, req, func(w io.Writer, resp *v1.CanIResponse) {
				if resp.GetAllowed() {
					row(w, "yes")
					return
				}
				row(w, "no: "+resp.GetReason())
			})
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd to check")
	return withOutputFlag(c)
}

func newAuthWhoCanCmd() *cobra.Command {
	req := &v1.WhoCanRequest{}
	c := &cobra.Command{
		Use: "who-can VERB KIND", Short: "List who is allowed to call an API method", Args: methodArgs,
		Long: `List the operators, groups, service accounts and API keys whose role allows an API method.
Herd admins see only the operators and the members of their own herds.`,
		Example: "  runink auth who-can submit run --herd analytics\n  runink auth who-can NodeService/Drain",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Method = strings.Join(c.args, " ")
			return emitReply(c, v1.NewIdentityServiceClient(c).WhoCan, req, func(w io.Writer, resp *v1.WhoCanResponse) {
				fmt.Fprintf(w, "These roles may call %s: %s\n\n", resp.GetMethod(), strings.Join(resp.GetRoles(), ", "))
				row(w, "KIND", "NAME", "ROLE", "HERD")
				for _, h := range resp.GetHolders() {
					row(w, h.GetKind(), h.GetName(), h.GetRole(), cmp.Or(h.GetHerd(), "*"))
				}
			})
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd to check")
	return withOutputFlag(c)
}
