package login_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc/oidctest"

	"github.com/runink/runink/controlplane/services/login"
	"github.com/runink/runink/internal/errs"
)

// fakeProvider is an OpenID provider with scripted responses, for cases that the real provider in the other tests
// cannot produce.
type fakeProvider struct {
	*httptest.Server
	key *ecdsa.PrivateKey
	// Overrides for the discovery document, and the handlers for /token and /userinfo.
	published       map[string]any
	token, userinfo http.HandlerFunc
}

func newFakeProvider(t *testing.T) *fakeProvider {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	s := &fakeProvider{key: key, published: map[string]any{}, token: http.NotFound, userinfo: http.NotFound}
	usual := &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: key.Public(), KeyID: "k", Algorithm: "ES256"}}, Algorithms: []string{"ES256"}}
	mux := http.NewServeMux()
	mux.Handle("/", usual)
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) { s.token(w, r) })
	mux.HandleFunc("/userinfo", func(w http.ResponseWriter, r *http.Request) { s.userinfo(w, r) })
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, r *http.Request) {
		recorded := httptest.NewRecorder()
		usual.ServeHTTP(recorded, r)
		all := map[string]any{}
		if err := json.Unmarshal(recorded.Body.Bytes(), &all); err != nil {
			t.Error(err)
		}
		all["token_endpoint"], all["userinfo_endpoint"] = s.URL+"/token", s.URL+"/userinfo"
		for name, value := range s.published {
			all[name] = value
		}
		respondJSON(t, all)(w, r)
	})
	s.Server = httptest.NewServer(mux)
	t.Cleanup(s.Close)
	usual.SetIssuer(s.URL)
	return s
}

func respondJSON(t *testing.T, value any) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(value); err != nil {
			t.Error(err)
		}
	}
}

// tokens returns a token endpoint handler. Its response includes an ID token unless claims is nil.
func (s *fakeProvider) tokens(t *testing.T, claims map[string]any) http.HandlerFunc {
	all := map[string]any{"access_token": "accesstoken", "token_type": "Bearer"}
	if claims != nil {
		full := map[string]any{"iss": s.URL, "aud": "runink", "sub": "1", "exp": time.Now().Add(time.Minute).Unix()}
		for name, value := range claims {
			full[name] = value
		}
		data, err := json.Marshal(full)
		if err != nil {
			t.Fatal(err)
		}
		all["id_token"] = oidctest.SignIDToken(s.key, "k", "ES256", string(data))
	}
	return respondJSON(t, all)
}

func (s *fakeProvider) client() *login.Provider {
	return login.New(login.Settings{Issuer: s.URL, ClientID: "runink"}, nil)
}

func TestClaims(t *testing.T) {
	type object = map[string]any
	for name, c := range map[string]struct {
		settings login.Settings
		token    object // nil means no ID token
		userinfo object // nil means that the endpoint fails
		person   string
		groups   []string
		wrong    errs.Kind
	}{
		"no ID token at a refresh":    {userinfo: object{"sub": "1", "email": "ada@example.com", "groups": []string{"ops"}}, person: "ada@example.com", groups: []string{"ops"}},
		"nothing left to ask for":     {token: object{"email": "ada@example.com", "groups": []string{}}, person: "ada@example.com"},
		"one group as text":           {token: object{"email": "ada@example.com", "groups": "ops"}, person: "ada@example.com", groups: []string{"ops"}},
		"null for an email":           {token: object{"email": nil, "groups": nil}, userinfo: object{"sub": "1", "email": "ada@example.com", "groups": "ops"}, person: "ada@example.com", groups: []string{"ops"}},
		"no email":                    {token: object{}, userinfo: object{"sub": "1", "preferred_username": "ada"}, person: "ada"},
		"an email of somebody else":   {token: object{"email": "bob@example.com", "email_verified": false}, userinfo: object{"sub": "1", "preferred_username": "ada"}, person: "ada"},
		"no name":                     {token: object{}, userinfo: object{"sub": "1"}, person: "1"},
		"claims of one's own":         {settings: login.Settings{NameClaim: "uid", GroupsClaim: "https://example.com/roles"}, token: object{"uid": "ada", "https://example.com/roles": []string{"ops"}}, person: "ada", groups: []string{"ops"}},
		"an email as the group":       {settings: login.Settings{GroupsClaim: "email"}, token: object{"email": "ada@example.com"}, person: "ada@example.com", groups: []string{"ada@example.com"}},
		"not if it is unverified":     {settings: login.Settings{GroupsClaim: "email"}, token: object{"email": "bob@example.com", "email_verified": false, "preferred_username": "ada"}, person: "ada"},
		"a claim that nobody sends":   {settings: login.Settings{NameClaim: "uid"}, token: object{}, userinfo: object{"sub": "1"}, wrong: errs.Invalid},
		"groups that are no names":    {token: object{"email": "ada@example.com", "groups": []int{1}}, wrong: errs.Invalid},
		"groups kept elsewhere":       {token: object{"_claim_names": object{"groups": "src1"}, "_claim_sources": object{"src1": object{"endpoint": "https://example.com"}}}, userinfo: object{"sub": "1"}, wrong: errs.Invalid},
		"userinfo of another person":  {token: object{}, userinfo: object{"sub": "2"}, wrong: errs.Unavailable},
		"userinfo fails":              {token: object{}, wrong: errs.Unavailable},
		"a token for another client":  {token: object{"aud": "other"}, wrong: errs.Unavailable},
		"a token of another provider": {token: object{"iss": "https://example.com"}, wrong: errs.Unavailable},
		"a token that begins soon":    {token: object{"email": "ada", "groups": "ops", "nbf": time.Now().Add(4 * time.Minute).Unix()}, person: "ada", groups: []string{"ops"}},
		"a token that begins later":   {token: object{"email": "ada", "groups": "ops", "nbf": time.Now().Add(10 * time.Minute).Unix()}, wrong: errs.Unavailable},
		"a token that has just ended": {token: object{"email": "ada", "groups": "ops", "exp": time.Now().Add(-4 * time.Minute).Unix()}, person: "ada", groups: []string{"ops"}},
		"a token that ended long ago": {token: object{"email": "ada", "groups": "ops", "exp": time.Now().Add(-10 * time.Minute).Unix()}, wrong: errs.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFakeProvider(t)
			s.token = s.tokens(t, c.token)
			if c.userinfo != nil {
				s.userinfo = respondJSON(t, c.userinfo)
			}
			c.settings.Issuer, c.settings.ClientID = s.URL, "runink"
			person, err := login.New(c.settings, nil).Refresh(t.Context(), "refreshtoken")
			if c.wrong != errs.Internal {
				checkError(t, err, c.wrong, s.URL, "refreshtoken", "accesstoken")
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if person.Subject != "1" || person.Name != c.person || !slices.Equal(person.Groups, c.groups) {
				t.Errorf("Refresh returned the wrong subject, name or groups: %+v", person)
			}
			if person.RefreshToken != "refreshtoken" {
				t.Errorf("the old refresh token was dropped, although the provider sent no new one")
			}
		})
	}
}

func respondWith(status int, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		fmt.Fprint(w, text)
	}
}

func TestBadTokenResponses(t *testing.T) {
	for name, c := range map[string]struct {
		token http.HandlerFunc
		kind  errs.Kind
	}{
		"fails":                   {respondWith(500, "<html>"+strings.Repeat("sorry ", 10000)), errs.Unavailable},
		"is overloaded":           {respondWith(503, `{"error":"temporarily_unavailable"}`), errs.Unavailable},
		"no JSON":                 {respondWith(200, "<html>"), errs.Unavailable},
		"no token":                {respondWith(200, "{}"), errs.Unavailable},
		"no end":                  {respondWith(200, strings.Repeat(" ", 2<<20)+`{"access_token":"accesstoken"}`), errs.Unavailable},
		"leads elsewhere":         {http.RedirectHandler("/userinfo", http.StatusTemporaryRedirect).ServeHTTP, errs.Unavailable},
		"quotes what it was sent": {respondWith(400, `{"error":"invalid_grant","error_description":"refreshtoken is unknown"}`), errs.Denied},
		"needs the person":        {respondWith(400, `{"error":"interaction_required"}`), errs.Denied},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFakeProvider(t)
			s.token = c.token
			s.userinfo = func(http.ResponseWriter, *http.Request) { t.Error("the refresh token was sent to the redirect target") }
			_, err := s.client().Refresh(t.Context(), "refreshtoken")
			checkError(t, err, c.kind, s.URL, "refreshtoken", "accesstoken")
			if len(err.Error()) > 1000 {
				t.Errorf("the error message is too long: %d bytes", len(err.Error()))
			}
		})
	}
}

// Codes, tokens and secrets must not be sent to a URL that is less secure than the issuer's.
func TestUnsafeEndpoint(t *testing.T) {
	for _, endpoint := range []string{"authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint", "device_authorization_endpoint"} {
		for _, address := range []string{"http://login.example.com/x", "https://login.example.com/x", "javascript:alert(1)", "/x"} {
			s := newFakeProvider(t)
			s.published[endpoint] = address
			_, err := s.client().URL(t.Context(), "http://127.0.0.1/callback", "state", "nonce", "challenge")
			checkError(t, err, errs.Unavailable, s.URL)
		}
	}
}

func TestScopes(t *testing.T) {
	for name, c := range map[string]struct {
		listed, set []string
		want        string
	}{
		"all":       {listed: []string{"offline_access", "groups", "email", "openid", "profile", "phone"}, want: "openid profile email groups offline_access"},
		"some":      {listed: []string{"openid", "email"}, want: "openid email"},
		"no list":   {want: "openid profile email"},
		"set":       {listed: []string{"openid", "email"}, set: []string{"openid", "roles"}, want: "openid roles"},
		"no openid": {set: []string{"roles"}, want: "openid roles"},
	} {
		s := newFakeProvider(t)
		s.published["scopes_supported"] = c.listed
		p := login.New(login.Settings{Issuer: s.URL, ClientID: "runink", Scopes: c.set}, nil)
		address, err := p.URL(t.Context(), "http://127.0.0.1/callback", "state", "nonce", "challenge")
		if err != nil {
			t.Fatal(err)
		}
		u, err := url.Parse(address)
		if err != nil {
			t.Fatal(err)
		}
		if got := u.Query().Get("scope"); got != c.want {
			t.Errorf("%s: requested scopes %q, want %q", name, got, c.want)
		}
	}
}

func TestUnsafeRedirect(t *testing.T) {
	plain := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("unexpected plaintext request for %s", r.URL) }))
	defer plain.Close()
	safe := httptest.NewTLSServer(http.RedirectHandler(plain.URL, http.StatusFound))
	defer safe.Close()
	_, err := login.New(login.Settings{Issuer: safe.URL, ClientID: "runink"}, safe.Client()).Device(t.Context())
	checkError(t, err, errs.Unavailable, safe.URL)
	if !strings.Contains(err.Error(), "changes from https:// to http://") {
		t.Error(err)
	}
}

// If the provider moves an endpoint, the client fetches the discovery document again after the first failed request.
func TestMovedEndpoint(t *testing.T) {
	s := newFakeProvider(t)
	s.published["token_endpoint"] = s.URL + "/old"
	p := s.client()
	_, err := p.Refresh(t.Context(), "refreshtoken")
	checkError(t, err, errs.Unavailable, s.URL)
	delete(s.published, "token_endpoint")
	s.token = s.tokens(t, map[string]any{"email": "ada", "groups": "ops"})
	if _, err := p.Refresh(t.Context(), "refreshtoken"); err != nil {
		t.Fatal(err)
	}
}

// A provider may fail after it has rotated the refresh token. The new token must not be lost.
func TestRefreshTokenSurvivesFailure(t *testing.T) {
	s := newFakeProvider(t)
	s.token = respondJSON(t, map[string]any{"access_token": "accesstoken", "refresh_token": "nexttoken"})
	s.userinfo = respondWith(http.StatusServiceUnavailable, "")
	person, err := s.client().Refresh(t.Context(), "refreshtoken")
	checkError(t, err, errs.Unavailable, s.URL, "nexttoken")
	if person.RefreshToken != "nexttoken" {
		t.Errorf("Refresh = %+v, want the rotated refresh token", person)
	}
}

func TestSlowProvider(t *testing.T) {
	s := newFakeProvider(t)
	asked := make(chan struct{})
	s.token = func(http.ResponseWriter, *http.Request) { <-asked }
	defer close(asked)
	p := login.New(login.Settings{Issuer: s.URL, ClientID: "runink"}, &http.Client{Timeout: 100 * time.Millisecond})
	_, err := p.Refresh(t.Context(), "refreshtoken")
	checkError(t, err, errs.Unavailable, s.URL, "refreshtoken")
}

func TestSlowDown(t *testing.T) {
	s := newFakeProvider(t)
	s.token = func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("device_code") != "devicecode" {
			t.Errorf("unexpected device code %q", r.FormValue("device_code"))
		}
		respondWith(http.StatusBadRequest, `{"error":"slow_down"}`)(w, r)
	}
	if _, done, err := s.client().Poll(t.Context(), "verifier devicecode"); done || err != nil {
		t.Errorf("Poll after slow_down = %t, %v; want false and no error", done, err)
	}
	s.token = respondWith(http.StatusBadRequest, `{"error":"access_denied"}`)
	if _, done, err := s.client().Poll(t.Context(), "verifier devicecode"); done || !errors.Is(err, errs.Denied) {
		t.Errorf("Poll after access_denied = %t, %v; want false and Denied", done, err)
	}
}

// The fake provider rejects a client secret with the error response that users of Entra ID have reported.
func TestRefreshOfAPublicClientHasNoSecret(t *testing.T) {
	s := newFakeProvider(t)
	tokens := s.tokens(t, map[string]any{"email": "ada@example.com", "groups": "ops"})
	s.token = func(w http.ResponseWriter, r *http.Request) {
		if _, _, basic := r.BasicAuth(); basic || r.FormValue("client_secret") != "" || r.FormValue("client_id") != "runink" {
			respondWith(401, `{"error":"invalid_client","error_description":"AADSTS700025: Client is public so neither 'client_assertion' nor 'client_secret' should be presented."}`)(w, r)
			return
		}
		tokens(w, r)
	}
	person, err := login.New(login.Settings{Issuer: s.URL, ClientID: "runink", ClientSecret: "secret"}, nil).Refresh(t.Context(), "refreshtoken")
	if err != nil || person.Name != "ada@example.com" {
		t.Errorf("Refresh = %+v, %v; want the user ada@example.com", person, err)
	}
}

// inMemory is a RoundTripper that calls a handler directly, without a connection.
type inMemory struct{ http.Handler }

func (m inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	m.ServeHTTP(w, r)
	return w.Result(), nil
}

func TestOnlyGoogleIsAskedForOfflineAccess(t *testing.T) {
	for issuer, want := range map[string]string{"https://accounts.google.com": "offline consent", "https://login.example.com": " "} {
		provider := respondJSON(t, map[string]string{"issuer": issuer, "authorization_endpoint": issuer + "/auth", "token_endpoint": issuer + "/token", "jwks_uri": issuer + "/keys"})
		p := login.New(login.Settings{Issuer: issuer, ClientID: "runink"}, &http.Client{Transport: inMemory{provider}})
		address, err := p.URL(t.Context(), "http://127.0.0.1/callback", "state", "nonce", "challenge")
		if err != nil {
			t.Fatal(err)
		}
		u, err := url.Parse(address)
		if err != nil || u.Query().Get("access_type")+" "+u.Query().Get("prompt") != want {
			t.Errorf("unexpected login URL %s, %v", address, err)
		}
	}
}
