package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/trust/pki"
)

func newAPIKeyCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "apikey", Short: "Manage API keys for herds and netboot services",
		Example: "  runink apikey create --herd analytics --role runner --name ci",
	}, newAPIKeyCreateCmd(), newAPIKeyListCmd(), newAPIKeyRenewCmd(), newAPIKeyRevokeCmd())
}

func newAPIKeyCreateCmd() *cobra.Command {
	req := &v1.CreateKeyRequest{}
	var ttl time.Duration
	c := &cobra.Command{
		Use: "create --herd HERD", Short: "Create an API key and print it once", Args: cobra.NoArgs,
		Example: `  runink apikey create --herd analytics --role runner --name ci --ttl 720h
  RUNINK_API_KEY=rk_… runink ps
  runink apikey create --role netboot --name rack1`,
		RunE: withAPI(func(c *clusterCmd) error {
			if err := checkKeyTTL(c, ttl); err != nil {
				return err
			}
			if req.Account != "" && !c.Flags().Changed("role") {
				req.Role = ""
			}
			req.TtlSeconds = int64(ttl / time.Second)
			return emitReply(c, v1.NewIdentityServiceClient(c).CreateKey, req, func(w io.Writer, resp *v1.CreateKeyResponse) {
				k := resp.GetKey()
				herdSuffix := " in herd " + k.GetHerd()
				if k.GetHerd() == "" {
					herdSuffix = ""
				}
				fmt.Fprintf(w, "API key %s, %s%s, valid until %s:\n\n  %s\n\nThe key is shown only once. Set RUNINK_API_KEY to use it.\n",
					k.GetId(), k.GetRole(), herdSuffix, keyExpiry(k, "it is revoked or no longer used"), resp.GetSecret())
				if k.GetParent() != "" {
					fmt.Fprintf(w, "It ends when API key %s, which has created it, expires or is revoked.\n", k.GetParent())
				}
			})
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "herd that the key belongs to (omit for a netboot service)")
	c.Flags().StringVar(&req.Role, "role", "viewer", "role: viewer, runner or admin, or netboot (without --herd) for a netboot service")
	c.Flags().StringVar(&req.Account, "account", "", "service account that owns the key and determines its role")
	c.Flags().StringVar(&req.Name, "name", "", "descriptive name for the key")
	c.Flags().DurationVar(&ttl, "ttl", 0, "lifetime from now, up to 366 days (default: 30 days; a netboot key lasts while it is used)")
	return withOutputFlag(c)
}

func checkKeyTTL(c command, ttl time.Duration) error {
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
		RunE: withAPI(func(c *clusterCmd) error {
			if err := checkKeyTTL(c, ttl); err != nil {
				return err
			}
			return emitReply(c, v1.NewIdentityServiceClient(c).RenewKey, &v1.RenewKeyRequest{Id: c.args[0], TtlSeconds: int64(ttl / time.Second)}, func(w io.Writer, k *v1.Key) {
				fmt.Fprintf(w, "API key %s is valid until %s\n", k.GetId(), keyExpiry(k, "it is revoked or no longer used"))
			})
		}),
	}
	c.Flags().DurationVar(&ttl, "ttl", 0, "lifetime from now, up to 366 days (default: as before; a netboot key lasts while it is used)")
	return withOutputFlag(c)
}

func newAPIKeyListCmd() *cobra.Command {
	req := &v1.ListKeysRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List API keys without their secret values", Args: cobra.NoArgs, Example: "  runink apikey list --herd analytics",
		RunE: replyPrinter(v1.NewIdentityServiceClient, v1.IdentityServiceClient.ListKeys, req,
			func(w io.Writer, resp *v1.ListKeysResponse) {
				row(w, "ID", "HERD", "ROLE", "NAME", "EXPIRES", "STATE", "ACCOUNT", "CREATOR", "ENDS WITH")
				for _, k := range resp.GetKeys() {
					state := "valid"
					switch {
					case k.GetRevoked():
						state = "revoked"
					case time.Now().After(k.GetExpires().AsTime()):
						state = "expired"
					}
					row(w, k.GetId(), k.GetHerd(), k.GetRole(), k.GetName(), keyExpiry(k, "when unused"), state, k.GetAccount(), k.GetCreator(), k.GetParent())
				}
			}),
	}
	addHerdFilter(c, &req.Herd)
	return withOutputFlag(c)
}

func newAPIKeyRevokeCmd() *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke an API key, and the keys that it has created", Args: exactArgs(1, "ID"), Example: "  runink apikey revoke k3vq7a2m",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewIdentityServiceClient(c).RevokeKey, &v1.RevokeKeyRequest{Id: c.args[0]})
		}),
	}
}
