package ui

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

const (
	attemptCookie = "__Host-runink-login"
	renewalCookie = "__Host-runink-renewal"

	attemptLife = 10 * time.Minute // of somebody who types a password and a second factor
	renewBefore = 5 * time.Minute  // the end of a session

	mostCookie = 4000 // bytes that every browser keeps
)

// attempt is a login that the provider has not answered yet. The browser keeps it.
type attempt struct {
	State, Nonce, Verifier, Next string
}

// company offers the accounts of the cluster's OpenID provider.
func (p *Pages) company(r *http.Request, next string) (loginLink, bool) {
	provider, err := p.login.GetProvider(r.Context(), &v1.GetProviderRequest{})
	if err != nil || provider.GetIssuer() == "" {
		return loginLink{}, false
	}
	at := provider.GetIssuer()
	if u, err := url.Parse(at); err == nil && u.Host != "" {
		at = u.Host
	}
	// The login must begin at the address where it ends, because its cookie belongs to one host.
	outside, err := p.o.Address(r.Context())
	if err != nil {
		p.o.Log.Error("the login page cannot offer the provider", "err", err)
		return loginLink{}, false
	}
	return loginLink{Text: "Log in with your account at " + at, Href: outside + "/ui/login/company?" + url.Values{"next": {next}}.Encode()}, true
}

// back returns the login's redirect URI. Without an outside address it has the host that the browser used; a provider
// refuses hosts that are not registered.
func (p *Pages) back(r *http.Request) (string, error) {
	outside, err := p.o.Address(r.Context())
	return cmp.Or(outside, "https://"+r.Host) + "/ui/login/back", err
}

// toProvider begins a login.
func (p *Pages) toProvider(w http.ResponseWriter, r *http.Request) {
	a := attempt{State: rand.Text(), Nonce: rand.Text(), Verifier: rand.Text() + rand.Text(), Next: localPage(r.URL.Query().Get("next"))}
	challenge := sha256.Sum256([]byte(a.Verifier))
	back, err := p.back(r)
	if err != nil {
		p.showLogin(w, r, a.Next, err)
		return
	}
	begun, err := p.login.Begin(r.Context(), &v1.BeginLoginRequest{
		Redirect: back, State: a.State, Nonce: a.Nonce, Challenge: base64.RawURLEncoding.EncodeToString(challenge[:]),
	})
	if err != nil {
		p.showLogin(w, r, a.Next, err)
		return
	}
	data, err := json.Marshal(a)
	if err != nil {
		p.showLogin(w, r, a.Next, errs.E(errs.Internal, "log in", "%w", err))
		return
	}
	keep(w, attemptCookie, base64.RawURLEncoding.EncodeToString(data), attemptLife)
	http.Redirect(w, r, begun.GetUrl(), http.StatusSeeOther)
}

// fromProvider ends it.
func (p *Pages) fromProvider(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	a, ok := attemptOf(r)
	keep(w, attemptCookie, "", -1)
	if !ok || subtle.ConstantTimeCompare([]byte(q.Get("state")), []byte(a.State)) != 1 {
		p.showLogin(w, r, a.Next, errs.E(errs.Invalid, "", "this browser did not begin that login, or began it too long ago").WithHint("log in again"))
		return
	}
	if why := q.Get("error"); why != "" {
		p.showLogin(w, r, a.Next, errs.E(errs.Denied, "", "the provider refused it: %s %s", why, q.Get("error_description")).WithHint("try again, or ask who runs the provider"))
		return
	}
	back, err := p.back(r)
	if err != nil {
		p.showLogin(w, r, a.Next, err)
		return
	}
	done, err := p.login.Finish(r.Context(), &v1.FinishLoginRequest{
		Redirect: back, Code: q.Get("code"), Verifier: a.Verifier, Nonce: a.Nonce, Client: "browser",
	})
	if err != nil {
		p.showLogin(w, r, a.Next, err)
		return
	}
	keepRenewal(w, done.GetSession())
	p.signIn(w, r, done.GetSession().GetToken(), a.Next)
}

func attemptOf(r *http.Request) (a attempt, ok bool) {
	c, err := r.Cookie(attemptCookie)
	if err != nil {
		return a, false
	}
	data, err := base64.RawURLEncoding.DecodeString(c.Value)
	return a, err == nil && json.Unmarshal(data, &a) == nil && a.State != ""
}

// keep has the browser keep a value for so long; a negative time removes it.
func keep(w http.ResponseWriter, name, value string, life time.Duration) {
	c := cookie(value)
	c.Name, c.MaxAge = name, int(life/time.Second)
	if life < 0 {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}

// keepRenewal has the browser keep what prolongs a session, and when that is due. Without it, or where a provider's
// token is too long for a browser, the person logs in again when the session ends.
func keepRenewal(w http.ResponseWriter, s *v1.LoginSession) {
	value := strconv.FormatInt(s.GetExpires().AsTime().Add(-renewBefore).Unix(), 10) + "." + s.GetRenewal()
	if s.GetRenewal() == "" || len(value) > mostCookie {
		return
	}
	c := cookie(value)
	c.Name = renewalCookie
	http.SetCookie(w, c)
}

// prolong renews the session of a request when that is due.
func (p *Pages) prolong(w http.ResponseWriter, r *http.Request) {
	c, err := r.Cookie(renewalCookie)
	if err != nil {
		return
	}
	due, renewal, _ := strings.Cut(c.Value, ".")
	if at, err := strconv.ParseInt(due, 10, 64); err == nil && time.Now().Unix() < at {
		return
	}
	s, err := p.login.Renew(r.Context(), &v1.RenewSessionRequest{Renewal: renewal})
	switch {
	case err == nil:
		keepRenewal(w, s)
	case errs.KindOf(err) == errs.Unauthenticated:
		keep(w, renewalCookie, "", -1) // the page that was asked for says that the session is over
	}
}

// endSession ends the session of a request at the cluster, not only in the browser. An API key goes on.
func (p *Pages) endSession(r *http.Request) {
	c, err := r.Cookie(sessionCookie)
	if err != nil || !strings.HasPrefix(c.Value, "rs_") {
		return
	}
	ctx := metadata.AppendToOutgoingContext(r.Context(), "authorization", "Bearer "+c.Value)
	if _, err := p.login.RevokeSession(ctx, &v1.RevokeSessionRequest{RequestId: rand.Text()}); err != nil && errs.KindOf(err) != errs.Unauthenticated {
		p.o.Log.Warn("a session was ended in the browser only", "err", err)
	}
}
