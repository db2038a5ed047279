package main

import (
	"context"
	"net"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newUICmd() *cobra.Command {
	var listen string
	c := &cobra.Command{
		Use: "ui", Short: "Open the cluster's web UI in a browser with your current credentials", Args: cobra.NoArgs,
		Long: `Serve the cluster's web UI at a local address until Ctrl-C, and open it in a browser. No login is required:
anyone who has the printed address can act with your permissions.

Control nodes also serve the web UI directly, at https://HOST:7460/ui/.`,
		Example: "  runink ui\n  runink ui --listen 127.0.0.1:8080",
		RunE: func(c *cobra.Command, _ []string) error {
			cc, err := loadContext(c)
			if err != nil {
				return err
			}
			l, err := (&net.ListenConfig{}).Listen(c.Context(), "tcp", listen)
			if err != nil {
				return errs.E(errs.Invalid, "ui", "%w", err).WithField("--listen")
			}
			if a, ok := l.Addr().(*net.TCPAddr); !ok || !a.IP.IsLoopback() {
				l.Close()
				return errs.E(errs.Invalid, "ui", "%s is not a loopback address, so other users could act as you", l.Addr()).WithField("--listen").WithHint("use an address such as 127.0.0.1:8080; other users can open https://HOST:7460/ui/")
			}
			p, err := newUIProxy(cc, l)
			if err != nil {
				l.Close()
				return err
			}
			printf(c, "The web UI is available at this address until you press Ctrl-C:\n\n  %s\n\n", p.address())
			openBrowser(p.address())
			return p.serve(c.Context())
		},
	}
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:0", "local `ADDRESS` to listen on; port 0 selects a free port")
	addClientFlags(c)
	return c
}

// uiToken returns a function that supplies the context user's token for requests to the web UI. The caller must call
// release when the token is no longer needed.
func (cc *clientContext) uiToken() (token func() (string, error), release func(), err error) {
	if key := apiKeyOf(cc.Context); key != "" {
		return func() (string, error) { return key, nil }, func() {}, nil
	}
	if cc.Session != nil {
		s := cc.Session
		return func() (string, error) {
			renewed, err := cc.renewSession(s)
			if err != nil {
				return "", err
			}
			s = renewed
			return s.Token, nil
		}, func() {}, nil
	}
	api, err := cc.dial()
	if err != nil {
		return nil, nil, err
	}
	s, err := v1.NewLoginServiceClient(api).Open(cc.cmd.Context(), &v1.OpenSessionRequest{Client: clientName()})
	if err != nil {
		api.Close()
		return nil, nil, err
	}
	return func() (string, error) { return s.GetToken(), nil }, func() {
		defer api.Close()
		endSession(cc.cmd, api, s.GetId())
	}, nil
}

// endSession revokes a session that is no longer needed. If that fails, the session expires after a few hours.
func endSession(cmd command, api *apiclient.Client, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), 5*time.Second)
	defer cancel()
	if _, err := v1.NewLoginServiceClient(api).RevokeSession(ctx, &v1.RevokeSessionRequest{Id: id}); err != nil {
		eprintf(cmd, "cannot end the web UI session, which remains valid until it expires: %v\n", err)
	}
}
