package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func newAuthCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "auth", Short: "Manage single sign-on, role bindings (RBAC) and sessions",
		Long: `Users log in through one OpenID Connect provider. Permissions use role-based access control (RBAC):
each of the provider's groups can be bound to a role in a herd, or to the cluster-wide operator role.
A change to a user's groups takes effect within 30 minutes, when the session is renewed.`,
		Example: `  runink auth provider set --issuer https://login.example.com --client runink
  runink auth bind --group data-eng --role runner --herd analytics`,
	}, newAuthProviderCmd(), newAuthBindCmd(), newAuthUnbindCmd(), newAuthBindingsCmd(), newAuthSessionsCmd(), newAuthRevokeCmd(), newAuthCanICmd(), newAuthWhoCanCmd())
}

func newAuthProviderCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "provider", Short: "Show or configure the OpenID Connect provider",
		Example: "  runink auth provider set --issuer https://login.example.com --client runink",
	}
	provider := &v1.LoginProvider{}
	var ca string
	var secretStdin bool
	put := &cobra.Command{
		Use: "set --issuer URL --client ID", Short: "Verify and set the OpenID Connect provider", Args: cobra.NoArgs,
		Long: `Set the OpenID Connect provider that users log in with.

Register the cluster with the provider as a client with the redirect URI http://127.0.0.1/callback,
allowing either any port or ports 7470 to 7472. "runink login --device" requires the device code flow.
Sessions longer than 12 hours require refresh tokens.`,
		Example: `  runink auth provider set --issuer https://login.example.com --client runink
  runink auth provider set --issuer https://login.example.com --client runink --groups-claim roles --ca company.pem`,
		RunE: withAPI(func(c *clusterCmd) error {
			if provider.Issuer == "" {
				return missingFlag(c.CommandPath(), "--issuer").WithHint("to remove the provider, run `runink auth provider remove`")
			}
			var err error
			if provider.Ca, err = readCAFile(c, ca); err != nil {
				return err
			}
			req := &v1.SetProviderRequest{Provider: provider}
			if secretStdin {
				text, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 4097))
				if err != nil {
					return errs.E(errs.Internal, c.CommandPath(), "%w", err)
				}
				req.ClientSecret = strings.TrimSpace(string(text))
			}
			if err := invoke(c, v1.NewLoginServiceClient(c).SetProvider, req); err != nil {
				return err
			}
			printf(c, "users with accounts at %s can now log in\n", provider.Issuer)
			return nil
		}),
	}
	put.Flags().StringVar(&provider.Issuer, "issuer", "", "issuer `URL`, exactly as the provider reports it")
	put.Flags().StringVar(&provider.ClientId, "client", "", "client `ID` of the cluster at the provider")
	put.Flags().BoolVar(&secretStdin, "client-secret-stdin", false, "read the client secret from standard input (omit for a public client)")
	put.Flags().StringSliceVar(&provider.Scopes, "scope", nil, "scopes to request (default: openid, profile, email, groups and offline_access, where supported)")
	put.Flags().StringVar(&provider.NameClaim, "name-claim", "", "claim that contains the user's name (default: email)")
	put.Flags().StringVar(&provider.GroupsClaim, "groups-claim", "", "claim that contains the user's groups (default: groups)")
	put.Flags().StringVar(&ca, "ca", "", "PEM `FILE` with the CA that signed the provider's certificate (default: public root CAs)")
	get := withOutputFlag(&cobra.Command{
		Use: "get", Short: "Show the OpenID Connect provider", Args: cobra.NoArgs, Example: "  runink auth provider get",
		RunE: replyPrinter(v1.NewLoginServiceClient, v1.LoginServiceClient.GetProvider, &v1.GetProviderRequest{},
			func(w io.Writer, p *v1.LoginProvider) {
				row(w, "ISSUER", "CLIENT", "SCOPES", "NAME", "GROUPS")
				if p.GetIssuer() != "" {
					row(w, p.GetIssuer(), p.GetClientId(), strings.Join(p.GetScopes(), ","), p.GetNameClaim(), p.GetGroupsClaim())
				}
			}),
	})
	remove := &cobra.Command{
		Use: "remove", Short: "Remove the provider and disable login", Args: cobra.NoArgs, Example: "  runink auth provider remove",
		Long: "Remove the OpenID Connect provider. Existing sessions remain valid until they are due for renewal.\nUse `runink auth revoke` to end a session immediately.",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewLoginServiceClient(c).SetProvider, &v1.SetProviderRequest{Provider: &v1.LoginProvider{}})
		}),
	}
	c.AddCommand(put, get, remove)
	return c
}

func newAuthBindCmd() *cobra.Command {
	req := &v1.BindRequest{}
	c := &cobra.Command{
		Use: "bind --group GROUP --role ROLE", Short: "Bind a group to a role", Args: cobra.NoArgs,
		Example: `  runink auth bind --group data-eng --role runner --herd analytics
  runink auth bind --group platform --role operator`,
		RunE: withAPI(func(c *clusterCmd) error {
			if req.Role == "" {
				return missingFlag(c.CommandPath(), "--role").WithHint("specify viewer, runner, admin or operator")
			}
			return invoke(c, v1.NewLoginServiceClient(c).Bind, req)
		}),
	}
	c.Flags().StringVar(&req.Group, "group", "", "group name, as reported by the provider")
	c.Flags().StringVar(&req.Role, "role", "", "role: viewer, runner or admin, or operator (without --herd) for full access")
	c.Flags().StringVar(&req.Herd, "herd", "", "herd in which the role applies")
	return c
}

func newAuthUnbindCmd() *cobra.Command {
	req := &v1.BindRequest{}
	c := &cobra.Command{
		Use: "unbind --group GROUP", Short: "Remove a group's role binding", Args: cobra.NoArgs,
		Example: "  runink auth unbind --group data-eng --herd analytics",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewLoginServiceClient(c).Bind, req)
		}),
	}
	c.Flags().StringVar(&req.Group, "group", "", "group name, as reported by the provider")
	c.Flags().StringVar(&req.Herd, "herd", "", "herd of the role binding (omit to remove the operator role)")
	return c
}

func newAuthBindingsCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "bindings", Short: "List role bindings", Args: cobra.NoArgs, Example: "  runink auth bindings",
		RunE: replyPrinter(v1.NewLoginServiceClient, v1.LoginServiceClient.ListBindings, &v1.ListBindingsRequest{},
			func(w io.Writer, resp *v1.ListBindingsResponse) {
				row(w, "GROUP", "ROLE", "HERD")
				for _, b := range resp.GetBindings() {
					row(w, b.GetGroup(), b.GetRole(), b.GetHerd())
				}
			}),
	})
}

func newAuthSessionsCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "sessions", Short: "List your login sessions, or all sessions if you are an operator", Args: cobra.NoArgs, Example: "  runink auth sessions",
		RunE: replyPrinter(v1.NewLoginServiceClient, v1.LoginServiceClient.ListSessions, &v1.ListSessionsRequest{},
			func(w io.Writer, resp *v1.ListSessionsResponse) {
				row(w, "ID", "NAME", "MAY", "WITH", "SINCE", "EXPIRES")
				for _, s := range resp.GetSessions() {
					row(w, s.GetId(), s.GetName(), rolesOf(s), s.GetClient(), formatTime(s.GetCreated()), formatTime(s.GetExpires()))
				}
			}),
	})
}

func newAuthRevokeCmd() *cobra.Command {
	return &cobra.Command{
		Use: "revoke SESSION", Short: "Revoke a login session immediately", Args: exactArgs(1, "SESSION"), Example: "  runink auth revoke 3kq7m2xa",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewLoginServiceClient(c).RevokeSession, &v1.RevokeSessionRequest{Id: c.args[0]})
		}),
	}
}
