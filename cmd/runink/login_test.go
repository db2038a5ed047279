package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/tools/servers"
)

// oidcUser is a user who has no operator certificate and has a separate client configuration.
type oidcUser struct {
	*realCluster
	provider *servers.OIDC
}

func newOIDCUser(t *testing.T, c *realCluster, p *servers.OIDC) *oidcUser {
	t.Helper()
	userCluster := *c
	userCluster.home = t.TempDir()
	cfg, err := clientconfig.Load() // the operator's configuration, from startRealCluster
	if err != nil {
		t.Fatal(err)
	}
	u := &oidcUser{&userCluster, p}
	u.mustRun("context", "add", "test", "--address", c.addr, "--ca", cfg.Contexts["test"].CA)
	return u
}

var loginURLPattern = regexp.MustCompile(`(?m)^  (http\S+)$`)

// logIn runs `runink login` and acts as the user's browser.
func (u *oidcUser) logIn(name string, flags ...string) string {
	u.t.Helper()
	cmd := u.command(append([]string{"login"}, flags...)...)
	stderr, err := cmd.StderrPipe()
	if err != nil {
		u.t.Fatal(err)
	}
	var out bytes.Buffer
	cmd.Stdout = &out
	if err := cmd.Start(); err != nil {
		u.t.Fatal(err)
	}
	var text []byte
	buf := make([]byte, 4096)
	for loginURLPattern.Find(text) == nil {
		n, err := stderr.Read(buf)
		text = append(text, buf[:n]...)
		if err != nil {
			u.t.Fatalf("runink login exited with %v:\n%s", cmd.Wait(), text)
		}
	}
	url := string(loginURLPattern.FindSubmatch(text)[1])
	if code := regexp.MustCompile(`enter the code (\S+) `).FindSubmatch(text); code != nil {
		u.provider.EnterCode(u.t, url, string(code[1]), name)
	} else {
		u.provider.LogIn(u.t, url, name)
	}
	rest, err := io.ReadAll(stderr)
	if err != nil {
		u.t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		u.t.Fatalf("runink login: %v\n%s%s", err, text, rest)
	}
	return out.String()
}

// mustFail runs a command and checks that it fails with the given text on stderr.
func (u *oidcUser) mustFail(want string, args ...string) {
	u.t.Helper()
	if _, stderr, status := u.run(args...); status == 0 || !strings.Contains(stderr, want) {
		u.t.Errorf("runink %s: exit status %d, want a failure containing %q:\n%s", strings.Join(args, " "), status, want, stderr)
	}
}

// expire edits the client configuration so that the CLI treats its session as about to expire.
func (u *oidcUser) expire() {
	u.t.Helper()
	path := filepath.Join(u.home, "config.json")
	data, err := os.ReadFile(path)
	if err != nil {
		u.t.Fatal(err)
	}
	var cfg clientconfig.Config
	if err := json.Unmarshal(data, &cfg); err != nil {
		u.t.Fatal(err)
	}
	cfg.Contexts["test"].Session.Expires = time.Now()
	cfg.Path = path
	if err := cfg.Save(); err != nil {
		u.t.Fatal(err)
	}
}

// Users log in through an OpenID provider, and receive the permissions of their groups.
func TestLogin(t *testing.T) {
	c := startRealCluster(t)
	page := "https://" + c.addr + "/ui/"
	p := servers.StartOIDC(t, servers.OIDCOptions{Redirects: []string{page + "login/back"}})
	for _, herd := range []string{"analytics", "sales", "private"} {
		c.mustRun("herd", "put", herd)
	}
	u := newOIDCUser(t, c, p)
	u.mustFail("has no OpenID provider", "login")
	if _, stderr, status := c.run("auth", "provider", "set", "--issuer", p.Issuer+"/elsewhere", "--client", p.Native); status == 0 {
		t.Errorf("an invalid provider was accepted: %s", stderr)
	}
	c.mustRun("auth", "provider", "set", "--issuer", p.Issuer, "--client", p.Native)
	c.mustRun("auth", "bind", "--group", "data-eng", "--role", "runner", "--herd", "analytics")
	c.mustRun("auth", "bind", "--group", "finance", "--role", "viewer", "--herd", "sales")
	c.mustRun("auth", "bind", "--group", "platform", "--role", "operator")

	p.SetUser(t, "alice", servers.OIDCUser{Groups: []string{"data-eng", "finance", "chess"}})
	if out := u.logIn("alice"); !strings.Contains(out, "as alice@example.com, runner in analytics, viewer in sales") {
		t.Errorf("login printed %q, want alice's name and both of her roles", out)
	}
	u.mustRun("ps", "--all", "--herd", "sales")
	for name, text := range map[string]string{"count.dsl": "@source(\"file://in.csv\", on_error=fail)\n\n@sink(\"file://out.csv\", on_error=fail)\n", "in.csv": "n\n1\n"} {
		if err := os.WriteFile(filepath.Join(c.work, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, herd := range []string{"sales", "analytics", "private", "sales"} {
		c.mustRun("run", "count.dsl", "--herd", herd)
	}
	var seen struct{ Runs []struct{ Herd string } }
	if err := json.Unmarshal([]byte(u.mustRun("ps", "--all", "-o", "json")), &seen); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(seen.Runs); got != "[{sales} {analytics} {sales}]" {
		t.Errorf("herds of alice's runs = %s, want sales, analytics, sales", got)
	}
	u.mustFail("may not act in herd", "ps", "--all", "--herd", "private")
	if out := u.mustRun("herd", "list"); strings.Contains(out, "private") || !strings.Contains(out, "sales") {
		t.Errorf("alice's herd list:\n%s\nwant sales but not private", out)
	}
	for question, want := range map[[2]string]string{
		{"RunService/Submit", "analytics"}: "yes", {"RunService/Submit", "sales"}: "no", {"RunService/Get", "sales"}: "yes",
		{"NodeService/Drain", ""}: "no",
	} {
		if out := u.mustRun("auth", "can-i", question[0], "--herd", question[1]); !strings.HasPrefix(out, want) {
			t.Errorf("auth can-i %s in herd %q = %q, want %s", question[0], question[1], out, want)
		}
	}

	// The session stays valid while the provider is unavailable. After the provider restarts, alice is in a
	// different group.
	p.Stop(t)
	u.expire()
	u.mustRun("ps", "--all", "--herd", "sales")
	p.Restart(t)
	p.SetUser(t, "alice", servers.OIDCUser{Groups: []string{"platform"}})
	u.expire()
	u.mustRun("node", "list")
	if out := c.mustRun("audit", "--limit", "50"); !strings.Contains(out, "user:alice@example.com") {
		t.Errorf("the audit log does not mention alice:\n%s", out)
	}

	// An admin of two herds sees the notification settings of both.
	for _, herd := range []string{"analytics", "sales", "private"} {
		c.mustRun("herd", "egress", "allow", herd, "127.0.0.1:9")
		c.mustRun("notify", "set", herd, "--webhook", "http://127.0.0.1:9/")
	}
	c.mustRun("auth", "bind", "--group", "leads", "--role", "admin", "--herd", "analytics")
	c.mustRun("auth", "bind", "--group", "leads", "--role", "admin", "--herd", "sales")
	p.SetUser(t, "alice", servers.OIDCUser{Groups: []string{"leads"}})
	u.expire()
	if out := u.mustRun("notify", "list"); !strings.Contains(out, "analytics") || !strings.Contains(out, "sales") || strings.Contains(out, "private") {
		t.Errorf("alice's notification settings:\n%s\nwant analytics and sales but not private", out)
	}

	// The provider deletes the account.
	p.SetUser(t, "alice", servers.OIDCUser{Gone: true})
	u.expire()
	u.mustFail("runink login", "node", "list")

	// bob logs in from a machine without a browser. An operator later revokes his session.
	b := newOIDCUser(t, c, p)
	if out := b.logIn("bob", "--device"); !strings.Contains(out, "with no role yet") {
		t.Errorf("login --device printed %q, want a note that bob has no role", out)
	}
	b.mustFail("no group of user:bob@example.com has a role", "ps")
	c.mustRun("auth", "bind", "--group", "everybody", "--role", "viewer", "--herd", "sales")
	p.SetUser(t, "bob", servers.OIDCUser{Groups: []string{"everybody"}})
	b.expire()
	b.mustRun("ps")
	var sessions struct{ Sessions []struct{ ID, Name string } }
	if err := json.Unmarshal([]byte(c.mustRun("auth", "sessions", "-o", "json")), &sessions); err != nil {
		t.Fatal(err)
	}
	if len(sessions.Sessions) != 1 || sessions.Sessions[0].Name != "bob@example.com" {
		t.Fatalf("sessions = %+v, want only bob's", sessions)
	}
	c.mustRun("auth", "revoke", sessions.Sessions[0].ID)
	b.mustFail("was revoked", "ps")
	b.logIn("bob")
	b.mustRun("ps")

	// dana opens a run's page in a browser, logs in, and sees why the run is waiting.
	p.SetUser(t, "dana", servers.OIDCUser{Groups: []string{"everybody"}})
	c.mustRun("auth", "provider", "set", "--issuer", p.Issuer, "--client", p.Page)
	var waiting struct{ Runs []struct{ ID string } }
	if err := json.Unmarshal([]byte(b.mustRun("ps", "-o", "json")), &waiting); err != nil || len(waiting.Runs) == 0 {
		t.Fatalf("pending runs = %+v, %v; want at least one", waiting, err)
	}
	run := page + "runs/" + waiting.Runs[0].ID
	browser := servers.Chromium(t, t.Context())
	waitFor := func(what, expression string) {
		t.Helper()
		poll := func() error {
			_, err := chromedp.Run(browser, chromedp.Poll[chromedp.Void](expression, chromedp.WithPollingMutation(), chromedp.WithPollingTimeout(time.Minute)))
			return err
		}
		err := poll()
		for err != nil && strings.Contains(err.Error(), "(-32000)") { // the browser navigated to another page during the poll
			err = poll()
		}
		if err != nil {
			content, _ := chromedp.Run(browser, chromedp.Evaluate[string]("location.href + '\\n' + document.body.innerText")) // best effort; the page is only for diagnosis
			t.Fatalf("waiting for %s: %v\npage content:\n%s", what, err, content)
		}
	}
	do := func(steps ...chromedp.Action[chromedp.Void]) {
		t.Helper()
		if err := chromedp.Do(browser, steps...); err != nil {
			t.Fatal(err)
		}
	}
	do(chromedp.Navigate(run), chromedp.Click(chromedp.CSS(`a[href^="/ui/login/company"]`)), chromedp.WaitVisible(chromedp.CSS("input[name=login]")))
	do(chromedp.SendKeys(chromedp.CSS("input[name=login]"), "dana"), chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any\r"))
	waitFor("the provider's consent page", "location.href.startsWith('"+p.Issuer+"') && !document.querySelector('input[name=login]') && document.querySelector('button')")
	do(chromedp.Click(chromedp.CSS("button")))
	waitFor("the run", "location.href === '"+run+"' && document.querySelector('header').innerText.includes('dana@example.com') && document.querySelector('#reason')?.innerText.includes('Why it is waiting')")
	b.mustRun("logout")
	b.mustFail("operator.key", "ps")
}

func TestBrowserReturnsToAFixedPortIfOneIsFree(t *testing.T) {
	listen := func(ports ...int) (net.Listener, int) {
		l, err := listenForBrowser(t.Context(), ports)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() }) // the test has already closed one of the listeners
		return l, l.Addr().(*net.TCPAddr).Port
	}
	_, taken := listen()
	l, free := listen(taken)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, got := listen(taken, free); got != free {
		t.Errorf("got port %d, want the free port %d", got, free)
	}
}
