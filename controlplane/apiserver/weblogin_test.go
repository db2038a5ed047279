package apiserver

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/servers"
)

// People log in to the web page with the accounts of a provider, and get to where they wanted to go.
func TestWebLogin(t *testing.T) {
	c := newTestCluster(t)
	c.bootstrap()
	n := c.nodes["n1"]
	page := "https://" + n.addr
	p := servers.StartOIDC(t, servers.OIDCOptions{Redirects: []string{page + "/ui/login/back"}})
	b := c.browser(n)
	if _, text := b.do(http.MethodGet, "/ui/login", nil); strings.Contains(text, "your account") {
		t.Errorf("without a provider the page offers one:\n%s", text)
	}
	api := v1.NewLoginServiceClient(c.operator())
	if _, err := api.SetProvider(c.ctx(), &v1.SetProviderRequest{Provider: &v1.LoginProvider{Issuer: p.Issuer, ClientId: p.Page}}); err != nil {
		t.Fatal(err)
	}
	_, text := b.do(http.MethodGet, "/ui/login?next=/ui/%3Fstate=failed", nil)
	if !strings.Contains(text, "your account at "+strings.TrimPrefix(p.Issuer, "http://")) {
		t.Errorf("the page does not offer the provider:\n%s", text)
	}
	if _, err := api.Bind(c.ctx(), &v1.BindRequest{Group: "platform", Role: "operator"}); err != nil {
		t.Fatal(err)
	}
	p.SetUser(t, "carol", servers.OIDCUser{Groups: []string{"platform"}})
	if at := p.LogIn(t, page+"/ui/login/company?next=/ui/%3Fstate=failed", "carol"); at.String() != page+"/ui/?state=failed" {
		t.Errorf("the login led to %s", at)
	}
	sessions, err := api.ListSessions(c.ctx(), &v1.ListSessionsRequest{})
	if err != nil || len(sessions.GetSessions()) != 1 || sessions.GetSessions()[0].GetName() != "carol@example.com" || !sessions.GetSessions()[0].GetOperator() {
		t.Errorf("the sessions are %v, %v", sessions, err)
	}
	// A client with a secret.
	if _, err := api.SetProvider(c.ctx(), &v1.SetProviderRequest{Provider: &v1.LoginProvider{Issuer: p.Issuer, ClientId: p.Web}, ClientSecret: p.Secret}); err != nil {
		t.Fatal(err)
	}
	if at := p.LogIn(t, page+"/ui/login/company", "carol"); at.Path != "/ui/" {
		t.Errorf("the login with a secret led to %s", at)
	}

	// With an outside address, the login begins and ends there, whichever name the browser used.
	c.setAddress(&v1.SetAddressRequest{Url: "https://runink.test"})
	if _, text := b.do(http.MethodGet, "/ui/login", nil); !strings.Contains(text, `href="https://runink.test/ui/login/company?`) {
		t.Errorf("the login does not begin at the outside address:\n%s", text)
	}
	// The provider does not know this redirect URI, so the browser stays at its error page.
	if resp, _ := b.do(http.MethodGet, "/ui/login/company", nil); resp.Request.URL.Query().Get("redirect_uri") != "https://runink.test/ui/login/back" {
		t.Errorf("the browser was sent to %s", resp.Request.URL)
	}
	c.setAddress(&v1.SetAddressRequest{Url: page})
	if at := p.LogIn(t, page+"/ui/login/company", "carol"); at.String() != page+"/ui/" {
		t.Errorf("the login at the outside address led to %s", at)
	}

	// An answer that this browser did not ask for, as another site could send it here.
	resp, text := b.do(http.MethodGet, "/ui/login/back?"+url.Values{"code": {"stolen"}, "state": {""}}.Encode(), nil, "Sec-Fetch-Site", "cross-site")
	if resp.StatusCode != http.StatusBadRequest || !strings.Contains(text, "did not begin that login") {
		t.Errorf("a foreign answer: %s\n%s", resp.Status, text)
	}
}
