package ui

import (
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/runink/runink/internal/errs"
)

// loginMethod offers an alternative to API keys as a link on the login page. It is called each time that page is
// rendered, with the page to open after login. ok is false while the method is unavailable.
type loginMethod func(r *http.Request, next string) (link loginLink, ok bool)

// loginLink is the link that the login page shows for a loginMethod.
type loginLink struct {
	Text string // such as "Log in with your company account"
	Href string // a URL under /ui/
}

type loginView struct {
	frame
	Next  string
	Links []loginLink
	Err   *problem
}

func (p *Pages) loginForm(w http.ResponseWriter, r *http.Request) {
	p.showLogin(w, r, r.URL.Query().Get("next"), nil)
}

// showLogin shows the login page. loginErr is the error of the previous attempt, or nil.
func (p *Pages) showLogin(w http.ResponseWriter, r *http.Request, nextPage string, loginErr error) {
	v := loginView{Title: "Log in", Next: localPage(nextPage)}
	for _, method := range p.loginMethods {
		if link, ok := method(r, v.Next); ok {
			v.Links = append(v.Links, link)
		}
	}
	code := http.StatusOK
	if loginErr != nil {
		v.Err, code = problemOf(loginErr), statusOf(loginErr)
	}
	p.show(w, code, v.frame, v.html())
}

func (p *Pages) loginByKey(w http.ResponseWriter, r *http.Request) {
	p.signIn(w, r, strings.TrimSpace(r.PostFormValue("key")), r.PostFormValue("next"))
}

// signIn stores token in the session cookie and redirects to nextPage, which is a page under /ui/. If the API
// rejects the token, signIn shows the login page with the error instead.
func (p *Pages) signIn(w http.ResponseWriter, r *http.Request, token, nextPage string) {
	if _, err := p.sessionOf(r.Context(), token); err != nil {
		p.showLogin(w, r, nextPage, err)
		return
	}
	c := cookie(token)
	if err := c.Valid(); err != nil {
		p.showLogin(w, r, nextPage, errs.E(errs.Invalid, "", "this token cannot be stored in a cookie: %w", err))
		return
	}
	http.SetCookie(w, c)
	http.Redirect(w, r, localPage(nextPage), http.StatusSeeOther)
}

func (p *Pages) logout(w http.ResponseWriter, r *http.Request) {
	p.endSession(r)
	setCookie(w, renewalCookie, "", -1)
	c := cookie("")
	c.MaxAge = -1
	http.SetCookie(w, c)
	http.Redirect(w, r, "/ui/login", http.StatusSeeOther)
}

// cookie returns a session cookie that lasts until the browser is closed. With SameSite=Lax, the browser does not
// send the cookie when another site submits a form. It does send it when the user follows a link from another site,
// which only displays a page.
func cookie(token string) *http.Cookie {
	return &http.Cookie{Name: sessionCookie, Value: token, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode}
}

func (v *loginView) html() g.Node {
	return h.Div(
		h.Class("login"),
		h.H1(g.Text("Log in")),
		rejectionNote(v.Err),
		g.Map(v.Links, func(l loginLink) g.Node { return h.P(buttonLink(l.Href, l.Text)) }),
		h.Form(
			h.Method("post"), h.Action("/ui/login"),
			h.Input(h.Type("hidden"), h.Name("next"), h.Value(v.Next)),
			h.Input(h.Name("username"), h.AutoComplete("username"), h.Value("API key"), g.Attr("hidden")),
			h.Label(h.For("key"), g.Text("API key")),
			h.Input(h.ID("key"), h.Name("key"), h.Type("password"), h.AutoComplete("current-password"), h.Required(), h.AutoFocus(), h.SpellCheck("false")),
			h.Button(h.Class("main"), g.Text("Log in")),
		),
		h.P(h.Class("quiet"), g.Text("An operator or an admin of your herd can create a key with "), h.Code(g.Text("runink apikey create")),
			g.Text(". The browser forgets it when you log out or close the browser.")),
	)
}
