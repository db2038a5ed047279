package main

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newSecretCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "secret", Short: "Manage a herd's secrets",
		Example: "  runink secret put --herd analytics warehouse/password < password.txt",
	}
	addClientFlags(c)
	c.AddCommand(newSecretPutCmd(), newSecretListCmd(), newSecretDeleteCmd())
	return c
}

func newSecretPutCmd() *cobra.Command {
	var herd, file string
	c := &cobra.Command{
		Use: "put --herd HERD PATH", Short: "Store a secret from standard input or a file", Args: exactArgs(1, "PATH"),
		Long: `Store a secret. The value is read in full from standard input or a file, including any trailing newline.
It cannot be passed on the command line, where other users could see it. Only slices can read the value.`,
		Example: `  printf %s "$PASSWORD" | runink secret put --herd analytics warehouse/password
  runink secret put --herd analytics --file key.pem tls/key`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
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
			s, err := v1.NewSecretServiceClient(api).Put(c.Context(), &v1.PutSecretRequest{Herd: herd, Path: args[0], Value: value})
			if err != nil {
				return err
			}
			return emit(c, s, func(w io.Writer) {
				fmt.Fprintf(w, "%s/%s is at version %d\n", s.GetHerd(), s.GetPath(), s.GetVersion())
			})
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd that the secret belongs to")
	c.Flags().StringVar(&file, "file", "", "file to read the value from")
	addOutputFlag(c)
	return c
}

func newSecretListCmd() *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: "list --herd HERD", Short: "List a herd's secrets without their values", Args: cobra.NoArgs,
		Example: "  runink secret list --herd analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewSecretServiceClient(api).List(c.Context(), &v1.ListSecretsRequest{Herd: herd})
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "PATH", "VERSION", "UPDATED")
				for _, s := range resp.GetSecrets() {
					row(w, s.GetPath(), s.GetVersion(), formatTime(s.GetUpdated()))
				}
			})
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd whose secrets to list")
	addOutputFlag(c)
	return c
}

func newSecretDeleteCmd() *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: "delete --herd HERD PATH", Short: "Delete a secret", Args: exactArgs(1, "PATH"),
		Example: "  runink secret delete --herd analytics warehouse/password",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			_, err := v1.NewSecretServiceClient(api).Delete(c.Context(), &v1.DeleteSecretRequest{Herd: herd, Path: args[0]})
			return err
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd that the secret belongs to")
	return c
}
