package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newAuthCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "auth", Short: "Say whose accounts may log in, and what their groups may do",
		Long: `People log in with the accounts of one OpenID provider. What they may do follows from their groups:
each can have a role in a herd, or that of an operator in the whole cluster. A change of somebody's
groups takes effect within half an hour, when the session is renewed.`,
		Example: `  runink auth provider set --issuer https://login.example.com --client runink
  runink auth bind --group data-eng --role runner --herd analytics`,
	}
	addClientFlags(c)
	c.AddCommand(newAuthProviderCmd(), newAuthBindCmd(), newAuthUnbindCmd(), newAuthBindingsCmd(), newAuthSessionsCmd(), newAuthRevokeCmd(), newAuthCanICmd(), newAuthWhoCanCmd())
	return c
}

func newAuthProviderCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "provider", Short: "Name the OpenID provider, or show it",
		Example: "  runink auth provider set --issuer https://login.example.com --client runink",
	}
	set := &v1.LoginProvider{}
	var ca string
	var secretStdin bool
	put := &cobra.Command{
		Use: "set --issuer URL --client ID", Short: "Name the provider, once it has answered", Args: cobra.NoArgs,
		Long: `Set names the provider of the accounts. Register the cluster there as a client that may send browsers to http://127.0.0.1/callback, with any port
or with the ports 7470 to 7472. For --device it needs the device code flow, and for sessions that last longer than 12 hours refresh tokens.`,
		Example: `  runink auth provider set --issuer https://login.example.com --client runink
  runink auth provider set --issuer https://login.example.com --client runink --groups-claim roles --ca company.pem`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			if set.Issuer == "" {
				return errs.E(errs.Invalid, c.CommandPath(), "it is missing").WithField("--issuer").WithHint("`runink auth provider remove` removes the provider")
			}
			if ca != "" {
				text, err := os.ReadFile(ca)
				if err != nil {
					return errs.E(errs.Invalid, c.CommandPath(), "%w", err).WithField("--ca")
				}
				set.Ca = string(text)
			}
			req := &v1.SetProviderRequest{Provider: set}
			if secretStdin {
				text, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 4097))
				if err != nil {
					return errs.E(errs.Internal, c.CommandPath(), "%w", err)
				}
				req.ClientSecret = strings.TrimSpace(string(text))
			}
			if _, err := v1.NewLoginServiceClient(api).SetProvider(c.Context(), req); err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "people with accounts at %s can log in\n", set.Issuer)
			return nil
		}),
	}
	put.Flags().StringVar(&set.Issuer, "issuer", "", "`URL` of the provider, exactly as it spells it")
	put.Flags().StringVar(&set.ClientId, "client", "", "`ID` of the cluster's client there")
	put.Flags().BoolVar(&secretStdin, "client-secret-stdin", false, "read the client's secret from standard input; without it the client is a public one")
	put.Flags().StringSliceVar(&set.Scopes, "scope", nil, "scopes to ask for; default: openid, profile, email, groups and offline_access, as far as the provider has them")
	put.Flags().StringVar(&set.NameClaim, "name-claim", "", "claim with the person's name; default: email")
	put.Flags().StringVar(&set.GroupsClaim, "groups-claim", "", "claim with the person's groups; default: groups")
	put.Flags().StringVar(&ca, "ca", "", "PEM `FILE` of the authority that signed the provider's certificate; default: those that browsers trust")
	get := &cobra.Command{
		Use: "get", Short: "Show the provider", Args: cobra.NoArgs, Example: "  runink auth provider get",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			p, err := v1.NewLoginServiceClient(api).GetProvider(c.Context(), &v1.GetProviderRequest{})
			if err != nil {
				return err
			}
			return emit(c, p, func(w io.Writer) {
				row(w, "ISSUER", "CLIENT", "SCOPES", "NAME", "GROUPS")
				if p.GetIssuer() != "" {
					row(w, p.GetIssuer(), p.GetClientId(), strings.Join(p.GetScopes(), ","), p.GetNameClaim(), p.GetGroupsClaim())
				}
			})
		}),
	}
	addOutputFlag(get)
	remove := &cobra.Command{
		Use: "remove", Short: "Let nobody log in any more", Args: cobra.NoArgs, Example: "  runink auth provider remove",
		Long: "Remove forgets the provider. Sessions go on until they would be renewed; `runink auth revoke` ends one at once.",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			_, err := v1.NewLoginServiceClient(api).SetProvider(c.Context(), &v1.SetProviderRequest{Provider: &v1.LoginProvider{}})
			return err
		}),
	}
	c.AddCommand(put, get, remove)
	return c
}

func newAuthBindCmd() *cobra.Command {
	req := &v1.BindRequest{}
	c := &cobra.Command{
		Use: "bind --group GROUP --role ROLE", Short: "Give a group a role in a herd", Args: cobra.NoArgs,
		Example: `  runink auth bind --group data-eng --role runner --herd analytics
  runink auth bind --group platform --role operator`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			if req.Role == "" {
				return errs.E(errs.Invalid, c.CommandPath(), "it is missing").WithField("--role").WithHint("viewer, runner, admin or operator")
			}
			_, err := v1.NewLoginServiceClient(api).Bind(c.Context(), req)
			return err
		}),
	}
	c.Flags().StringVar(&req.Group, "group", "", "as the provider names it")
	c.Flags().StringVar(&req.Role, "role", "", "viewer, runner or admin; operator, without --herd: may do everything")
	c.Flags().StringVar(&req.Herd, "herd", "", "where the role holds")
	return c
}

func newAuthUnbindCmd() *cobra.Command {
	req := &v1.BindRequest{}
	c := &cobra.Command{
		Use: "unbind --group GROUP", Short: "Take a group's role in a herd away", Args: cobra.NoArgs,
		Example: "  runink auth unbind --group data-eng --herd analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			_, err := v1.NewLoginServiceClient(api).Bind(c.Context(), req)
			return err
		}),
	}
	c.Flags().StringVar(&req.Group, "group", "", "as the provider names it")
	c.Flags().StringVar(&req.Herd, "herd", "", "where the role held; without it that of an operator is taken away")
	return c
}

func newAuthBindingsCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "bindings", Short: "List which groups have which roles", Args: cobra.NoArgs, Example: "  runink auth bindings",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewLoginServiceClient(api).ListBindings(c.Context(), &v1.ListBindingsRequest{})
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "GROUP", "ROLE", "HERD")
				for _, b := range resp.GetBindings() {
					row(w, b.GetGroup(), b.GetRole(), b.GetHerd())
				}
			})
		}),
	}
	addOutputFlag(c)
	return c
}

func newAuthSessionsCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "sessions", Short: "List who is logged in; without the role of an operator only your own sessions", Args: cobra.NoArgs, Example: "  runink auth sessions",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewLoginServiceClient(api).ListSessions(c.Context(), &v1.ListSessionsRequest{})
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "ID", "NAME", "MAY", "WITH", "SINCE", "EXPIRES")
				for _, s := range resp.GetSessions() {
					row(w, s.GetId(), s.GetName(), rolesOf(s), s.GetClient(), when(s.GetCreated()), when(s.GetExpires()))
				}
			})
		}),
	}
	addOutputFlag(c)
	return c
}

func newAuthRevokeCmd() *cobra.Command {
	return &cobra.Command{
		Use: "revoke SESSION", Short: "End a session at once", Args: exactArgs(1, "SESSION"), Example: "  runink auth revoke 3kq7m2xa",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			_, err := v1.NewLoginServiceClient(api).RevokeSession(c.Context(), &v1.RevokeSessionRequest{Id: args[0]})
			return err
		}),
	}
}
