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
	"github.com/runink/runink/internal/errs"
)

func newLoginCmd() *cobra.Command {
	var device bool
	c := &cobra.Command{
		Use: "login", Short: "Log in to the cluster with the account of your company", Args: cobra.NoArgs,
		Long: `Login opens the page of the OpenID provider that an operator named with "runink auth provider set".
The commands after it are yours, with the roles that your groups have. The session goes on while you
use it and the provider confirms you.

On a machine without a browser, --device prints a code to type on another one.`,
		Example: "  runink login\n  runink login --device",
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := loadClientConfig()
			if err != nil {
				return err
			}
			name, ctx, err := cfg.context(c)
			if err != nil {
				return err
			}
			api, err := cfg.dialAs(c, name, ctx, "", nil)
			if err != nil {
				return err
			}
			defer api.Close()
			way := inBrowser
			if device {
				way = byCode
			}
			s, err := way(c, v1.NewLoginServiceClient(api))
			if err != nil {
				return err
			}
			if _, err := keepSession(name, s); err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "logged in to %s as %s, %s\n", name, clean(s.GetName()), rolesOf(s))
			return nil
		},
	}
	c.Flags().BoolVar(&device, "device", false, "type a code in a browser on another machine")
	addClientFlags(c)
	return c
}

func newLogoutCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "logout", Short: "End the session that `runink login` began", Args: cobra.NoArgs, Example: "  runink logout",
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := loadClientConfig()
			if err != nil {
				return err
			}
			name, ctx, err := cfg.context(c)
			if err != nil {
				return err
			}
			if ctx.Session == nil {
				return errs.E(errs.NotFound, "logout", "nobody is logged in to %s", name).WithHint("`runink login` logs in")
			}
			api, err := cfg.dialAs(c, name, ctx, ctx.Session.Token, nil)
			if err != nil {
				return err
			}
			defer api.Close()
			// A session that is over already needs no end.
			if _, err := v1.NewLoginServiceClient(api).RevokeSession(c.Context(), &v1.RevokeSessionRequest{}); err != nil && !errors.Is(err, errs.Unauthenticated) {
				return err
			}
			if _, err := keepSession(name, nil); err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "logged out of %s\n", name)
			return nil
		},
	}
	addClientFlags(c)
	return c
}

// rolesOf says in words what a session may do.
func rolesOf(s *v1.LoginSession) string {
	if s.GetOperator() {
		return "an operator"
	}
	var all []string
	for herd, role := range s.GetRoles() {
		all = append(all, role+" in "+herd)
	}
	if len(all) == 0 {
		return "without a role yet: an operator gives one of your groups a role with `runink auth bind`"
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// clean is a text of somebody else's as a terminal may show it.
func clean(s string) string { return string(harmless(nil, []byte(s), "")) }

// inBrowser has the provider send the browser to this program with a code (RFC 8252), which is of use only to who
// knows the verifier (RFC 7636).
func inBrowser(c *cobra.Command, api v1.LoginServiceClient) (*v1.LoginSession, error) {
	const op = "login"
	l, err := listenForBrowser(c.Context(), callbackPorts)
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "wait for the browser: %w", err)
	}
	verifier, state, nonce := rand.Text()+rand.Text(), rand.Text(), rand.Text()
	challenge := sha256.Sum256([]byte(verifier))
	redirect := "http://" + l.Addr().String() + callback
	begun, err := api.Begin(c.Context(), &v1.BeginLoginRequest{
		Redirect: redirect, State: state, Nonce: nonce, Challenge: base64.RawURLEncoding.EncodeToString(challenge[:]),
	})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	codes := make(chan answer, 1)
	server := &http.Server{Handler: receiver(state, codes), ReadHeaderTimeout: 10 * time.Second}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), 2*time.Second)
		defer cancel()
		_ = server.Shutdown(ctx) // the browser may keep its connection
		<-served
	}()
	fmt.Fprintf(c.ErrOrStderr(), "Log in at this address:\n\n  %s\n\n", begun.GetUrl())
	openBrowser(begun.GetUrl())
	select {
	case a := <-codes:
		if a.err != nil {
			return nil, a.err
		}
		done, err := api.Finish(c.Context(), &v1.FinishLoginRequest{Redirect: redirect, Code: a.code, Verifier: verifier, Nonce: nonce, Client: clientName()})
		return done.GetSession(), err
	case err := <-served:
		served <- err
		return nil, errs.E(errs.Unavailable, op, "wait for the browser: %w", err)
	case <-c.Context().Done():
		return nil, context.Cause(c.Context())
	}
}

// callback is the path that a client is registered with at a provider.
const callback = "/callback"

// callbackPorts are tried first, because some providers, such as Okta, compare the port with those that were registered.
var callbackPorts = []int{7470, 7471, 7472}

// listenForBrowser takes the first of the ports that is free, or else any port.
func listenForBrowser(ctx context.Context, ports []int) (l net.Listener, err error) {
	for _, port := range slices.Concat(ports, []int{0}) {
		if l, err = (&net.ListenConfig{}).Listen(ctx, "tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			break
		}
	}
	return l, err
}

// answer is what the provider sent the browser with.
type answer struct {
	code string
	err  error
}

// receiver takes the first answer to a login with this state.
func receiver(state string, codes chan<- answer) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		if r.URL.Path != callback || subtle.ConstantTimeCompare([]byte(q.Get("state")), []byte(state)) != 1 {
			http.NotFound(w, r)
			return
		}
		a, text := answer{code: q.Get("code")}, "You are logged in. Close this page and go back to the terminal."
		if why := q.Get("error"); why != "" || a.code == "" {
			a.err = errs.E(errs.Denied, "login", "the provider refused it: %s %s", clean(why), clean(q.Get("error_description"))).WithHint("try again, or ask who runs the provider")
			text = "You are not logged in. The terminal says why."
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Connection", "close")
		fmt.Fprintln(w, text)
		select {
		case codes <- a:
		default: // it was answered before
		}
	})
}

// openBrowser opens an address if this machine has a screen. It is printed as well.
func openBrowser(url string) {
	if os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "" {
		return
	}
	if path, err := exec.LookPath("xdg-open"); err == nil {
		if cmd := exec.Command(path, url); cmd.Start() == nil {
			go func() { _ = cmd.Wait() }() // the address was printed, too
		}
	}
}

// byCode has the person type a code in a browser on another machine (RFC 8628).
func byCode(c *cobra.Command, api v1.LoginServiceClient) (*v1.LoginSession, error) {
	begun, err := api.Begin(c.Context(), &v1.BeginLoginRequest{})
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(c.ErrOrStderr(), "Open this address on any machine, and type the code %s if it asks for it:\n\n  %s\n\n", clean(begun.GetUserCode()), begun.GetUrl())
	for {
		select {
		case <-time.After(time.Duration(max(begun.GetIntervalSeconds(), 1)) * time.Second):
		case <-c.Context().Done():
			return nil, context.Cause(c.Context())
		}
		done, err := api.Finish(c.Context(), &v1.FinishLoginRequest{Device: begun.GetDevice(), Client: clientName()})
		if err != nil || !done.GetPending() {
			return done.GetSession(), err
		}
		if time.Now().After(begun.GetExpires().AsTime()) {
			return nil, errs.E(errs.Timeout, "login", "nobody typed the code in time").WithHint("type `runink login --device` again")
		}
	}
}

// clientName says in the list of sessions where somebody logged in.
func clientName() string {
	host, err := os.Hostname()
	if err != nil {
		return "runink"
	}
	return "runink on " + host
}
