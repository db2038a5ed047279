package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/trust/pki"
)

func newAPIKeyCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "apikey", Short: "Manage API keys for herds and netboot services",
		Example: "  runink apikey create --herd analytics --role runner --name ci",
	}
	addClientFlags(c)
	c.AddCommand(newAPIKeyCreateCmd(), newAPIKeyListCmd(), newAPIKeyRenewCmd(), newAPIKeyRevokeCmd())
	return c
}

func newAPIKeyCreateCmd() *cobra.Command {
	req := &v1.CreateKeyRequest{}
	var ttl time.Duration
	c := &cobra.Command{
		Use: "create --herd HERD", Short: "Create an API key and print it once", Args: cobra.NoArgs,
		Example: `  runink apikey create --herd analytics --role runner --name ci --ttl 720h
  RUNINK_API_KEY=rk_… runink ps
  runink apikey create --role netboot --name rack1`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			if err := checkKeyTTL(c, ttl); err != nil {
				return err
			}
			if req.Account != "" && !c.Flags().Changed("role") {
				req.Role = ""
			}
			req.TtlSeconds = int64(ttl / time.Second)
			resp, err := v1.NewIdentityServiceClient(api).CreateKey(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				k := resp.GetKey()
				herdSuffix := " in herd " + k.GetHerd()
				if k.GetHerd() == "" {
					herdSuffix = ""
				}
				fmt.Fprintf(w, "API key %s, %s%s, valid until %s:\n\n  %s\n\nThe key is shown only once. Set RUNINK_API_KEY to use it.\n",
					k.GetId(), k.GetRole(), herdSuffix, keyExpiry(k, "it is revoked"), resp.GetSecret())
			})
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd that the key belongs to (omit for a netboot service)")
	c.Flags().StringVar(&req.Role, "role", "viewer", "role: viewer, runner or admin, or netboot (without --herd) for a netboot service")
	c.Flags().StringVar(&req.Account, "account", "", "service account that owns the key and determines its role")
	c.Flags().StringVar(&req.Name, "name", "", "descriptive name for the key")
	c.Flags().DurationVar(&ttl, "ttl", 0, "lifetime from now, up to 366 days (default: 30 days; a netboot key does not expire)")
	addOutputFlag(c)
	return c
}

func checkKeyTTL(c *cobra.Command, ttl time.Duration) error {
	if !c.Flags().Changed("ttl") {
		return nil
	}
	return checkDuration("--ttl", ttl, 366*24*time.Hour)
}

func keyExpiry(k *v1.Key, ifNone string) string {
	if k.GetExpires().AsTime().Equal(pki.NoExpiry()) {
		return ifNone
	}
	return formatTime(k.GetExpires())
}

func newAPIKeyRenewCmd() *cobra.Command {
	var ttl time.Duration
	c := &cobra.Command{
		Use: "renew ID", Short: "Extend an API key, even after it has expired", Args: exactArgs(1, "ID"),
		Long:    "Give an API key a new expiry time. Its secret stays the same, so the programs that use it need no change.",
		Example: "  runink apikey renew k3vq7a2m --ttl 2160h",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if err := checkKeyTTL(c, ttl); err != nil {
				return err
			}
			k, err := v1.NewIdentityServiceClient(api).RenewKey(c.Context(), &v1.RenewKeyRequest{Id: args[0], TtlSeconds: int64(ttl / time.Second)})
			if err != nil {
				return err
			}
			return emit(c, k, func(w io.Writer) {
				fmt.Fprintf(w, "API key %s is valid until %s\n", k.GetId(), keyExpiry(k, "it is revoked"))
			})
		}),
	}
	c.Flags().DurationVar(&ttl, "ttl", 0, "lifetime from now, up to 366 days (default: as before; a netboot key does not expire)")
	addOutputFlag(c)
	return c
}

func newAPIKeyListCmd() *cobra.Command {
	req := &v1.ListKeysRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List API keys without their secret values", Args: cobra.NoArgs, Example: "  runink apikey list --herd analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewIdentityServiceClient(api).ListKeys(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "ID", "HERD", "ROLE", "NAME", "EXPIRES", "STATE", "ACCOUNT")
				for _, k := range resp.GetKeys() {
					state := "valid"
					switch {
					case k.GetRevoked():
						state = "revoked"
					case time.Now().After(k.GetExpires().AsTime()):
						state = "expired"
					}
					row(w, k.GetId(), k.GetHerd(), k.GetRole(), k.GetName(), keyExpiry(k, "never"), state, k.GetAccount())
				}
			})
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "filter by herd")
	addOutputFlag(c)
	return c
}

func newAPIKeyRevokeCmd() *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke an API key", Args: exactArgs(1, "ID"), Example: "  runink apikey revoke k3vq7a2m",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			_, err := v1.NewIdentityServiceClient(api).RevokeKey(c.Context(), &v1.RevokeKeyRequest{Id: args[0]})
			return err
		}),
	}
}
