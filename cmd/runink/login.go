package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
)

func newLoginCmd() *cobra.Command {
	var device bool
	c := &cobra.Command{
		Use: "login", Short: "Log in to the cluster with single sign-on", Args: cobra.NoArgs,
		Long: `Open the login page of the OpenID Connect provider that an operator configured with "runink auth provider
set". Later commands run as you, with the roles bound to your groups. The session is renewed as long as
you use it and the provider confirms your account.

On a machine without a browser, --device prints a code to enter on another machine.`,
		Example: "  runink login\n  runink login --device",
		RunE: func(c *cobra.Command, _ []string) error {
			cc, err := loadContext(c)
			if err != nil {
				return err
			}
			api, err := cc.dialAs("", nil)
			if err != nil {
				return err
			}
			defer api.Close()
			flow := loginWithBrowser
			if device {
				flow = loginWithDeviceCode
			}
			s, err := flow(c, v1.NewLoginServiceClient(api))
			if err != nil {
				return err
			}
			if _, err := saveSession(cc.name, s); err != nil {
				return err
			}
			printf(c, "logged in to %s as %s, %s\n", cc.name, sanitize(s.GetName()), rolesOf(s))
			return nil
		},
	}
	c.Flags().BoolVar(&device, "device", false, "log in by entering a code in a browser on another machine")
	addClientFlags(c)
	return c
}

func newLogoutCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "logout", Short: "Log out of the cluster", Args: cobra.NoArgs, Example: "  runink logout",
		RunE: func(c *cobra.Command, _ []string) error {
			cc, err := loadContext(c)
			if err != nil {
				return err
			}
			if cc.Session == nil {
				return errs.E(errs.NotFound, "logout", "not logged in to %s", cc.name).WithHint("run `runink login` to log in")
			}
			api, err := cc.dialAs(cc.Session.Token, nil)
			if err != nil {
				return err
			}
			defer api.Close()
			// A session that has already expired does not need to be revoked.
			if _, err := v1.NewLoginServiceClient(api).RevokeSession(c.Context(), &v1.RevokeSessionRequest{}); err != nil && !errors.Is(err, errs.Unauthenticated) {
				return err
			}
			if _, err := saveSession(cc.name, nil); err != nil {
				return err
			}
			printf(c, "logged out of %s\n", cc.name)
			return nil
		},
	}
	addClientFlags(c)
	return c
}

// rolesOf describes a session's roles.
func rolesOf(s *v1.LoginSession) string {
	if s.GetOperator() {
		return "an operator"
	}
	var all []string
	for herd, role := range s.GetRoles() {
		all = append(all, role+" in "+herd)
	}
	if len(all) == 0 {
		return "with no role yet: ask an operator to bind a role to one of your groups with `runink auth bind`"
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// sanitize makes an untrusted string safe to print on a terminal.
func sanitize(s string) string { return string(clibase.AppendEscaped(nil, []byte(s), "")) }

// loginWithBrowser runs the authorization code flow. The provider redirects the browser to this process with a code
// (RFC 8252), which is useless without the PKCE verifier (RFC 7636).
func loginWithBrowser(c *cobra.Command, api v1.LoginServiceClient) (*v1.LoginSession, error) {
	const op = "login"
	l, err := listenForBrowser(c.Context(), callbackPorts)
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "wait for the browser: %w", err)
	}
	verifier, state, nonce := rand.Text()+rand.Text(), rand.Text(), rand.Text()
	challenge := sha256.Sum256([]byte(verifier))
	redirect := "http://" + l.Addr().String() + callbackPath
	login, err := api.Begin(c.Context(), &v1.BeginLoginRequest{
		Redirect: redirect, State: state, Nonce: nonce, Challenge: base64.RawURLEncoding.EncodeToString(challenge[:]),
	})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	codes := make(chan callbackResult, 1)
	server := &http.Server{Handler: callbackHandler(state, codes), ReadHeaderTimeout: 10 * time.Second}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), 2*time.Second)
		defer cancel()
		_ = server.Shutdown(ctx) // may time out if the browser keeps its connection open
		<-served
	}()
	eprintf(c, "Log in at this address:\n\n  %s\n\n", login.GetUrl())
	openBrowser(login.GetUrl())
	select {
	case a := <-codes:
		if a.err != nil {
			return nil, a.err
		}
		finished, err := api.Finish(c.Context(), &v1.FinishLoginRequest{Redirect: redirect, Code: a.code, Verifier: verifier, Nonce: nonce, Client: clientName()})
		return finished.GetSession(), err
	case err := <-served:
		served <- err
		return nil, errs.E(errs.Unavailable, op, "wait for the browser: %w", err)
	case <-c.Context().Done():
		return nil, context.Cause(c.Context())
	}
}

// callbackPath is the path of the redirect URI that is registered with the provider.
const callbackPath = "/callback"

// callbackPorts are tried first, because some providers, such as Okta, accept only registered ports in the redirect
// URI.
var callbackPorts = []int{7470, 7471, 7472}

// listenForBrowser listens on the first free port in ports, or else on any port.
func listenForBrowser(ctx context.Context, ports []int) (l net.Listener, err error) {
	for _, port := range slices.Concat(ports, []int{0}) {
		if l, err = (&net.ListenConfig{}).Listen(ctx, "tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			break
		}
	}
	return l, err
}

// callbackResult is the result that the provider's redirect carries.
type callbackResult struct {
	code string
	err  error
}

// callbackHandler sends the first callback with a matching state to codes.
func callbackHandler(state string, codes chan<- callbackResult) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		if r.URL.Path != callbackPath || subtle.ConstantTimeCompare([]byte(q.Get("state")), []byte(state)) != 1 {
			http.NotFound(w, r)
			return
		}
		a, text := callbackResult{code: q.Get("code")}, "You are logged in. Close this page and return to the terminal."
		if errorCode := q.Get("error"); errorCode != "" || a.code == "" {
			a.err = errs.E(errs.Denied, "login", "the provider rejected the login: %s %s", sanitize(errorCode), sanitize(q.Get("error_description"))).WithHint("try again, or contact the provider's administrator")
			text = "Login failed. See the terminal for details."
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Connection", "close")
		fmt.Fprintln(w, text)
		select {
		case codes <- a:
		default: // an earlier callback was already delivered
		}
	})
}

// openBrowser opens url in a browser if this machine has a display. The caller also prints the URL.
func openBrowser(url string) {
	if os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "" {
		return
	}
	if path, err := exec.LookPath("xdg-open"); err == nil {
		if cmd := exec.Command(path, url); cmd.Start() == nil {
			go func() { _ = cmd.Wait() }() // on failure, the user can still open the printed URL
		}
	}
}

// loginWithDeviceCode runs the device authorization flow (RFC 8628), in which the user enters a code in a browser on
// another machine.
func loginWithDeviceCode(c *cobra.Command, api v1.LoginServiceClient) (*v1.LoginSession, error) {
	login, err := api.Begin(c.Context(), &v1.BeginLoginRequest{})
	if err != nil {
		return nil, err
	}
	eprintf(c, "Open this address on any machine, and enter the code %s if prompted:\n\n  %s\n\n", sanitize(login.GetUserCode()), login.GetUrl())
	for {
		select {
		case <-time.After(time.Duration(max(login.GetIntervalSeconds(), 1)) * time.Second):
		case <-c.Context().Done():
			return nil, context.Cause(c.Context())
		}
		finished, err := api.Finish(c.Context(), &v1.FinishLoginRequest{Device: login.GetDevice(), Client: clientName()})
		if err != nil || !finished.GetPending() {
			return finished.GetSession(), err
		}
		if time.Now().After(login.GetExpires().AsTime()) {
			return nil, errs.E(errs.Timeout, "login", "the code expired before it was entered").WithHint("run `runink login --device` again")
		}
	}
}

// clientName returns the client description that is shown in the session list.
func clientName() string {
	host, err := os.Hostname()
	if err != nil {
		return "runink"
	}
	return "runink on " + host
}
