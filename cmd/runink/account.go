package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newAccountCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "account", Short: "Manage service accounts, which own API keys and schedules",
		Long: `A service account is the identity of an application within one herd. Its API keys act as the account
and have its role, so you can rotate a key without changing who owns runs and schedules.`,
		Example: "  runink account put ci --herd analytics --role runner\n  runink apikey create --herd analytics --account ci",
	}, newAccountPutCmd(), newAccountListCmd(), newAccountDeleteCmd())
}

func printAccounts(w io.Writer, accounts ...*v1.Account) {
	row(w, "HERD", "NAME", "ROLE", "KEYS", "DESCRIPTION")
	for _, a := range accounts {
		row(w, a.GetHerd(), a.GetName(), a.GetRole(), strings.Join(a.GetKeys(), ","), a.GetDescription())
	}
}

func newAccountPutCmd() *cobra.Command {
	req := &v1.PutAccountRequest{}
	c := &cobra.Command{
		Use: "put ACCOUNT --herd HERD", Short: "Create a service account or change its role", Args: exactArgs(1, "ACCOUNT"),
		Example: "  runink account put ci --herd analytics --role runner",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Name = c.args[0]
			return emitReply(c, v1.NewAccountServiceClient(c).Put, req, func(w io.Writer, a *v1.Account) { printAccounts(w, a) })
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd that the account belongs to")
	c.Flags().StringVar(&req.Role, "role", "", "role: viewer, runner or admin (default for a new account: viewer)")
	c.Flags().StringVar(&req.Description, "description", "", "description of the account")
	return withOutputFlag(c)
}

func newAccountListCmd() *cobra.Command {
	req := &v1.ListAccountsRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List service accounts and their valid API keys", Args: cobra.NoArgs, Example: "  runink account list --herd analytics",
		RunE: replyPrinter(v1.NewAccountServiceClient, v1.AccountServiceClient.List, req,
			func(w io.Writer, resp *v1.ListAccountsResponse) { printAccounts(w, resp.GetAccounts()...) }),
	}
	addHerdFilter(c, &req.Herd)
	return withOutputFlag(c)
}

func newAccountDeleteCmd() *cobra.Command {
	req := &v1.DeleteAccountRequest{}
	c := &cobra.Command{
		Use: "delete ACCOUNT --herd HERD", Short: "Delete a service account and revoke its API keys", Args: exactArgs(1, "ACCOUNT"),
		Example: "  runink account delete ci --herd analytics",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Name = c.args[0]
			if err := invoke(c, v1.NewAccountServiceClient(c).Delete, req); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "deleted account %s and revoked its API keys\n", req.Name)
			return err
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd that the account belongs to")
	return c
}
