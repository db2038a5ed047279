package servers

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// OIDC is an OpenID provider. It accepts any user name and does not check passwords.
type OIDC struct {
	Issuer      string
	Native      string // ID of a public client that redirects to /callback on any loopback port
	Web, Secret string // a confidential client that uses OIDCOptions.Redirects
	Page        string // a public client with the same redirects
	address     string
	dir         string
	users       map[string]OIDCUser
	process     *process
}

// OIDCOptions configures a provider.
type OIDCOptions struct {
	Redirects       []string // allowed redirect URIs for the Web client
	ClaimsInIDToken bool     // if false, email and groups are only available from the userinfo endpoint, as with many providers
}

// OIDCUser holds the claims that the provider returns for a user. By default, a user has the email address
// NAME@example.com and no groups.
type OIDCUser struct {
	Email  string   `json:"email,omitempty"`
	Groups []string `json:"groups,omitempty"`
	Gone   bool     `json:"gone,omitempty"` // the account was closed
}

// StartOIDC starts a provider that runs until the test ends.
func StartOIDC(t Owner, o OIDCOptions) *OIDC {
	t.Helper()
	needs(t, "Node.js")
	address := freeAddress(t)
	p := &OIDC{
		Issuer: "http://" + address, Native: "runink", Web: "runink-web", Secret: "testsecret", Page: "runink-page",
		address: address, dir: t.TempDir(), users: map[string]OIDCUser{},
	}
	if len(o.Redirects) == 0 {
		o.Redirects = []string{"http://127.0.0.1/unused"} // a client needs at least one redirect URI
	}
	p.write(t, "options.json", map[string]any{
		"issuer": p.Issuer, "native": p.Native, "web": p.Web, "secret": p.Secret, "page": p.Page,
		"redirects": o.Redirects, "claimsInIDToken": o.ClaimsInIDToken,
	})
	p.write(t, "users.json", p.users)
	p.start(t)
	return p
}

func (p *OIDC) start(t Owner) {
	t.Helper()
	program := filepath.Dir(installedPath(t, "tools/servers/oidcprovider/node_modules"))
	cmd := exec.Command("node", "server.mjs", p.dir)
	cmd.Dir, cmd.Env = program, environment()
	p.process = start(t, p.address, cmd, syscall.SIGKILL)
}

// Stop kills the provider.
func (p *OIDC) Stop(t Owner) {
	t.Helper()
	p.process.stop(t, syscall.SIGKILL)
}

// Restart restarts a stopped provider at the same address. Sessions and refresh tokens remain valid.
func (p *OIDC) Restart(t Owner) {
	t.Helper()
	p.start(t)
}

// RotateKeys restarts the provider with a new signing key and discards the old key.
func (p *OIDC) RotateKeys(t Owner) {
	t.Helper()
	p.Stop(t)
	if err := os.Remove(filepath.Join(p.dir, "keys.json")); err != nil {
		t.Fatal(err)
	}
	p.Restart(t)
}

// SetUser changes a user's claims, effective from the next login or refresh.
func (p *OIDC) SetUser(t Owner, name string, u OIDCUser) {
	t.Helper()
	p.users[name] = u
	p.write(t, "users.json", p.users)
}

// write replaces a file atomically, because the provider may be reading it.
func (p *OIDC) write(t Owner, name string, value any) {
	t.Helper()
	data, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(p.dir, name)
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}
