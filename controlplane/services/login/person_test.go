package login_test

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestNameBelongsToOnePerson(t *testing.T) {
	const ada = "ada@example.org"
	c := inprocess.OneNode(t)
	api := v1.NewLoginServiceClient(c.Operator())
	use := func(p *fakeProvider, client string) {
		t.Helper()
		if _, err := api.SetProvider(c.Context(), &v1.SetProviderRequest{Provider: &v1.LoginProvider{Issuer: p.URL, ClientId: client}}); err != nil {
			t.Fatal(err)
		}
	}
	logIn := func(p *fakeProvider, claims map[string]any) inprocess.Credential {
		t.Helper()
		claims["groups"] = "staff"
		p.token = p.tokens(t, claims)
		resp, err := api.Finish(c.Context(), &v1.FinishLoginRequest{Device: "verifier code"})
		if err != nil {
			t.Fatal(err)
		}
		return inprocess.Credential{Key: resp.Session.Token}
	}
	nameOf := func(session inprocess.Credential) string {
		who, err := v1.NewIdentityServiceClient(c.DialAs(session)).WhoAmI(c.Context(), &v1.WhoAmIRequest{})
		if errors.Is(err, errs.Unauthenticated) {
			return "ended"
		} else if err != nil {
			t.Fatal(err)
		}
		return strings.TrimPrefix(who.Principal, "user:")
	}
	first, second := newFakeProvider(t), newFakeProvider(t)
	use(first, "runink")
	backup := c.Snapshot()
	session := logIn(first, map[string]any{"sub": "1", "email": ada})
	c.Restore(backup)
	sameAddress := nameOf(logIn(first, map[string]any{"sub": "2", "email": ada}))
	names := map[string]bool{
		sameAddress: true,
		nameOf(logIn(first, map[string]any{"sub": "3", "preferred_username": ada})):         true,
		nameOf(logIn(first, map[string]any{"sub": "4", "preferred_username": sameAddress})): true,
	}
	if got := nameOf(logIn(first, map[string]any{"sub": "2", "email": ada})); got != sameAddress {
		t.Errorf("the second account was %s, and is now %s", sameAddress, got)
	}
	use(first, "another client")
	if got := nameOf(session); got != ada {
		t.Errorf("the first account is %s, want %s", got, ada)
	}

	use(second, "runink")
	if got := nameOf(session); got != "ended" {
		t.Errorf("the session from the previous provider is still %s", got)
	}
	names[nameOf(logIn(second, map[string]any{"sub": "1", "email": ada}))] = true
	for name := range names {
		if !strings.HasPrefix(name, ada+"#") || len(names) != 4 {
			t.Fatalf("the other accounts are %v, want four names with suffixes", names)
		}
	}
	use(first, "runink")
	if got := nameOf(logIn(first, map[string]any{"sub": "1", "email": ada})); got != ada {
		t.Errorf("at its next login, the first account is %s, want %s", got, ada)
	}
}

// Keycloak refuses a device login without PKCE, if the client enforces it.
func TestDeviceLoginUsesPKCE(t *testing.T) {
	s := newFakeProvider(t)
	s.published["device_authorization_endpoint"] = s.URL + "/token"
	var challenge string
	s.token = func(w http.ResponseWriter, r *http.Request) {
		sum := sha256.Sum256([]byte(r.FormValue("code_verifier")))
		switch {
		case r.FormValue("code_challenge_method") == "S256":
			challenge = r.FormValue("code_challenge")
			respondJSON(t, map[string]any{"device_code": "a b", "user_code": "u", "verification_uri": s.URL, "expires_in": 600})(w, r)
		case r.FormValue("device_code") == "a b" && base64.RawURLEncoding.EncodeToString(sum[:]) == challenge:
			s.tokens(t, map[string]any{"email": "ada@example.org", "groups": "staff"})(w, r)
		default:
			respondWith(http.StatusBadRequest, `{"error":"invalid_request"}`)(w, r)
		}
	}
	p := s.client()
	d, err := p.Device(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if user, done, err := p.Poll(t.Context(), d.Code); !done || user.Name != "ada@example.org" {
		t.Errorf("Poll = %+v, %t, %v", user, done, err)
	}
}
