package ui

import (
	"context"
	"net/http"
	"net/url"
	"path"
	"strings"

	"google.golang.org/grpc/metadata"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// sessionCookie is the name of the cookie that holds the token. The __Host- prefix makes browsers accept it only
// from this host and only over TLS (RFC 6265bis, section 4.1.3.2).
const sessionCookie = "__Host-runink"

// session represents a logged-in user.
type session struct {
	ctx context.Context // the context for RPCs on the user's behalf
	who *v1.WhoAmIResponse
}

// requireLogin returns a handler that calls fn for logged-in users. Other users are redirected to the login page,
// which then returns them to the page that they requested. An error from fn is shown as an error page.
func (p *Pages) requireLogin(fn func(http.ResponseWriter, *http.Request, *session) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s, err := p.session(r)
		if err == nil {
			err = fn(w, r, s)
		}
		switch {
		case err == nil:
		case r.Header.Get("Accept") == "text/event-stream":
			p.endStream(p.newEventStream(w), err, false) // an EventSource cannot read any other kind of response
		case errs.KindOf(err) == errs.Unauthenticated:
			returnTo := "/ui/"
			if r.Method == http.MethodGet {
				returnTo = r.URL.RequestURI()
			}
			http.Redirect(w, r, "/ui/login?"+url.Values{"next": {localPage(returnTo)}}.Encode(), http.StatusSeeOther)
		default:
			p.fail(w, s, err)
		}
	}
}

// session returns the session of the user who sent a request.
func (p *Pages) session(r *http.Request) (*session, error) {
	c, err := r.Cookie(sessionCookie)
	if err != nil {
		return nil, errs.E(errs.Unauthenticated, "", "you are not logged in").WithHint("reload the page and log in")
	}
	s, err := p.sessionOf(r.Context(), c.Value)
	if err == nil && p.o.OnAuthenticated != nil {
		p.o.OnAuthenticated(r.Context())
	}
	return s, err
}

// sessionOf asks the API to identify the owner of a token.
//
// Errors: Unauthenticated if the token is not valid.
func (p *Pages) sessionOf(ctx context.Context, token string) (*session, error) {
	if token == "" || strings.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return nil, errs.E(errs.Unauthenticated, "", "this is not an API key").WithHint("paste the whole key; it begins with rk_")
	}
	ctx = withToken(ctx, token)
	who, err := p.identity.WhoAmI(ctx, &v1.WhoAmIRequest{})
	if err != nil {
		return nil, err
	}
	return &session{ctx, who}, nil
}

func withToken(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
}

// localPage returns target if it is the URL of a page in this package, and the start page otherwise. This prevents
// the login page from redirecting to another site.
func localPage(target string) string {
	u, err := url.Parse(target)
	if err != nil || u.Scheme != "" || u.Host != "" || u.User != nil || strings.ContainsAny(target, "\\\r\n\t") {
		return "/ui/"
	}
	if clean := path.Clean(u.Path); u.Path != "/ui/" && (clean != u.Path || !strings.HasPrefix(clean, "/ui/") || clean == "/ui/login" || clean == "/ui/logout") {
		return "/ui/"
	}
	return (&url.URL{Path: u.Path, RawPath: u.RawPath, RawQuery: u.RawQuery}).String()
}
