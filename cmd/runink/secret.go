package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
)

func newSecretCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "secret", Short: "Manage a herd's secrets",
		Example: "  runink secret put --herd analytics warehouse/password < password.txt",
	}, newSecretPutCmd(), newSecretListCmd(), newSecretLimitCmd(), newSecretDeleteCmd())
}

func newSecretPutCmd() *cobra.Command {
	var herd, file string
	c := &cobra.Command{
		Use: "put --herd HERD PATH", Short: "Store a secret from standard input or a file", Args: exactArgs(1, "PATH"),
		Long: `Store a secret. The value is read in full from standard input or a file, including any trailing newline.
It cannot be passed on the command line, where other users could see it. Only slices can read the value.`,
		Example: `  printf %s "$PASSWORD" | runink secret put --herd analytics warehouse/password
  runink secret put --herd analytics --file key.pem tls/key`,
		RunE: withAPI(func(c *clusterCmd) error {
			in := c.InOrStdin()
			if file != "" {
				f, err := os.Open(file)
				if err != nil {
					return errs.E(errs.NotFound, "secret put", "%w", err).WithField("--file")
				}
				defer f.Close()
				in = f
			}
			value, err := io.ReadAll(io.LimitReader(in, clibase.MaxSecret+1))
			if err != nil {
				return errs.E(errs.Internal, "secret put", "%w", err)
			}
			if len(value) > clibase.MaxSecret {
				return errs.E(errs.Invalid, "secret put", "the value is larger than %d bytes", clibase.MaxSecret)
			}
			return emitReply(c, v1.NewSecretServiceClient(c).Put, &v1.PutSecretRequest{Herd: herd, Path: c.args[0], Value: value}, func(w io.Writer, s *v1.Secret) {
				fmt.Fprintf(w, "%s/%s is at version %d\n", s.GetHerd(), s.GetPath(), s.GetVersion())
			})
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd that the secret belongs to")
	c.Flags().StringVar(&file, "file", "", "file to read the value from")
	return withOutputFlag(c)
}

func newSecretListCmd() *cobra.Command {
	req := &v1.ListSecretsRequest{}
	c := &cobra.Command{
		Use: "list --herd HERD", Short: "List a herd's secrets without their values", Args: cobra.NoArgs,
		Example: "  runink secret list --herd analytics",
		RunE: replyPrinter(v1.NewSecretServiceClient, v1.SecretServiceClient.List, req,
			func(w io.Writer, resp *v1.ListSecretsResponse) {
				row(w, "PATH", "VERSION", "UPDATED", "FOR")
				for _, s := range resp.GetSecrets() {
					row(w, s.GetPath(), s.GetVersion(), formatTime(s.GetUpdated()), usersOf(s))
				}
			}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd whose secrets to list")
	return withOutputFlag(c)
}

// usersOf describes the runs that may use a secret.
func usersOf(s *v1.Secret) string {
	users := "any pipeline"
	if len(s.GetPipelines()) > 0 {
		users = "pipeline " + strings.Join(s.GetPipelines(), " or ")
	}
	if len(s.GetAccounts()) > 0 {
		users += " of account " + strings.Join(s.GetAccounts(), " or ")
	}
	return users
}

func newSecretLimitCmd() *cobra.Command {
	req := &v1.LimitSecretRequest{}
	var none bool
	c := &cobra.Command{
		Use: "limit --herd HERD PATH", Short: "Limit a secret to some service accounts or pipelines", Args: exactArgs(1, "PATH"),
		Long: `Set which runs may use a secret, in place of any earlier limit. With both --account and --pipeline, a run must
match both. A runner can give a pipeline any name, so only --account keeps a secret from the herd's other runners.`,
		Example: "  runink secret limit --herd analytics warehouse/password --account ci --pipeline orders",
		RunE: withAPI(func(c *clusterCmd) error {
			if none == (len(req.Accounts)+len(req.Pipelines) > 0) {
				return errs.E(errs.Invalid, "secret limit", "specify --account or --pipeline, or else only --none")
			}
			req.Path = c.args[0]
			return emitReply(c, v1.NewSecretServiceClient(c).Limit, req, func(w io.Writer, s *v1.Secret) {
				fmt.Fprintf(w, "%s/%s is for %s\n", s.GetHerd(), s.GetPath(), usersOf(s))
			})
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd that the secret belongs to")
	c.Flags().StringSliceVar(&req.Accounts, "account", nil, "`NAMES` of the service accounts whose runs may use the secret")
	c.Flags().StringSliceVar(&req.Pipelines, "pipeline", nil, "`NAMES` of the pipelines that may use the secret")
	c.Flags().BoolVar(&none, "none", false, "remove the limit")
	return withOutputFlag(c)
}

func newSecretDeleteCmd() *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: "delete --herd HERD PATH", Short: "Delete a secret", Args: exactArgs(1, "PATH"),
		Example: "  runink secret delete --herd analytics warehouse/password",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewSecretServiceClient(c).Delete, &v1.DeleteSecretRequest{Herd: herd, Path: c.args[0]})
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd that the secret belongs to")
	return c
}
