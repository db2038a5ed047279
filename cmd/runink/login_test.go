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

	"github.com/runink/runink/tools/servers"
)

// colleague is somebody without a certificate, on a machine of their own.
type colleague struct {
	*realCluster
	provider *servers.OIDC
}

func newColleague(t *testing.T, c *realCluster, p *servers.OIDC) *colleague {
	t.Helper()
	other := *c
	other.home = t.TempDir()
	cfg, err := loadClientConfig() // the operator's, by startRealCluster
	if err != nil {
		t.Fatal(err)
	}
	u := &colleague{&other, p}
	u.ok("context", "add", "test", "--address", c.addr, "--ca", cfg.Contexts["test"].CA)
	return u
}

var address = regexp.MustCompile(`(?m)^  (http\S+)$`)

// logIn types `runink login`, and plays the browser that it asks for.
func (u *colleague) logIn(name string, flags ...string) string {
	u.t.Helper()
	cmd := u.command(append([]string{"login"}, flags...)...)
	said, err := cmd.StderrPipe()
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
	for address.Find(text) == nil {
		n, err := said.Read(buf)
		text = append(text, buf[:n]...)
		if err != nil {
			u.t.Fatalf("runink login ended with %v:\n%s", cmd.Wait(), text)
		}
	}
	url := string(address.FindSubmatch(text)[1])
	if code := regexp.MustCompile(`type the code (\S+) `).FindSubmatch(text); code != nil {
		u.provider.EnterCode(u.t, url, string(code[1]), name)
	} else {
		u.provider.LogIn(u.t, url, name)
	}
	rest, err := io.ReadAll(said)
	if err != nil {
		u.t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		u.t.Fatalf("runink login: %v\n%s%s", err, text, rest)
	}
	return out.String()
}

// refused types a command that has to fail with these words.
func (u *colleague) refused(words string, args ...string) {
	u.t.Helper()
	if _, stderr, status := u.typed(args...); status == 0 || !strings.Contains(stderr, words) {
		u.t.Errorf("runink %s: exit status %d, and not a word of %q:\n%s", strings.Join(args, " "), status, words, stderr)
	}
}

// expire has the command line take its session for one that ends soon.
func (u *colleague) expire() {
	u.t.Helper()
	path := filepath.Join(u.home, "config.json")
	data, err := os.ReadFile(path)
	if err != nil {
		u.t.Fatal(err)
	}
	var cfg clientConfig
	if err := json.Unmarshal(data, &cfg); err != nil {
		u.t.Fatal(err)
	}
	cfg.Contexts["test"].Session.Expires = time.Now()
	cfg.path = path
	if err := cfg.save(); err != nil {
		u.t.Fatal(err)
	}
}

// People log in with the accounts of a provider, and may do what their groups may.
func TestLogin(t *testing.T) {
	c := startRealCluster(t, "600m")
	page := "https://" + c.addr + "/ui/"
	p := servers.StartOIDC(t, servers.OIDCOptions{Redirects: []string{page + "login/back"}})
	for _, herd := range []string{"analytics", "sales", "private"} {
		c.ok("herd", "put", herd)
	}
	u := newColleague(t, c, p)
	u.refused("has no OpenID provider", "login")
	if _, stderr, status := c.typed("auth", "provider", "set", "--issuer", p.Issuer+"/elsewhere", "--client", p.Native); status == 0 {
		t.Errorf("a provider that does not answer was taken: %s", stderr)
	}
	c.ok("auth", "provider", "set", "--issuer", p.Issuer, "--client", p.Native)
	c.ok("auth", "bind", "--group", "data-eng", "--role", "runner", "--herd", "analytics")
	c.ok("auth", "bind", "--group", "finance", "--role", "viewer", "--herd", "sales")
	c.ok("auth", "bind", "--group", "platform", "--role", "operator")

	p.SetUser(t, "alice", servers.OIDCUser{Groups: []string{"data-eng", "finance", "chess"}})
	if out := u.logIn("alice"); !strings.Contains(out, "as alice@example.com, runner in analytics, viewer in sales") {
		t.Errorf("runink login: %s", out)
	}
	u.ok("ps", "--all", "--herd", "sales")
	for name, text := range map[string]string{"count.dsl": "@source(\"file://in.csv\", on_error=fail)\n\n@sink(\"file://out.csv\", on_error=fail)\n", "in.csv": "n\n1\n"} {
		if err := os.WriteFile(filepath.Join(c.work, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, herd := range []string{"sales", "analytics", "private", "sales"} {
		c.ok("run", "count.dsl", "--herd", herd)
	}
	var seen struct{ Runs []struct{ Herd string } }
	if err := json.Unmarshal([]byte(u.ok("ps", "--all", "-o", "json")), &seen); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(seen.Runs); got != "[{sales} {analytics} {sales}]" {
		t.Errorf("alice sees runs of the herds %s", got)
	}
	u.refused("may not act in herd", "ps", "--all", "--herd", "private")
	if out := u.ok("herd", "list"); strings.Contains(out, "private") || !strings.Contains(out, "sales") {
		t.Errorf("alice sees the herds\n%s", out)
	}
	for question, want := range map[[2]string]string{
		{"RunService/Submit", "analytics"}: "yes", {"RunService/Submit", "sales"}: "no", {"RunService/Get", "sales"}: "yes",
		{"NodeService/Drain", ""}: "no",
	} {
		if out := u.ok("auth", "can-i", question[0], "--herd", question[1]); !strings.HasPrefix(out, want) {
			t.Errorf("alice may call %s in %q: %s", question[0], question[1], out)
		}
	}

	// The provider is away: the session goes on. It is back, and alice is in another group.
	p.Stop(t)
	u.expire()
	u.ok("ps", "--all", "--herd", "sales")
	p.Restart(t)
	p.SetUser(t, "alice", servers.OIDCUser{Groups: []string{"platform"}})
	u.expire()
	u.ok("node", "list")
	if out := c.ok("audit", "--limit", "50"); !strings.Contains(out, "user:alice@example.com") {
		t.Errorf("the audit record does not name alice:\n%s", out)
	}

	// An admin of two herds sees the notices of both.
	for _, herd := range []string{"analytics", "sales", "private"} {
		c.ok("herd", "egress", "allow", herd, "127.0.0.1:9")
		c.ok("notify", "set", herd, "--webhook", "http://127.0.0.1:9/")
	}
	c.ok("auth", "bind", "--group", "leads", "--role", "admin", "--herd", "analytics")
	c.ok("auth", "bind", "--group", "leads", "--role", "admin", "--herd", "sales")
	p.SetUser(t, "alice", servers.OIDCUser{Groups: []string{"leads"}})
	u.expire()
	if out := u.ok("notify", "list"); !strings.Contains(out, "analytics") || !strings.Contains(out, "sales") || strings.Contains(out, "private") {
		t.Errorf("alice sees the notices\n%s", out)
	}

	// The account is closed.
	p.SetUser(t, "alice", servers.OIDCUser{Gone: true})
	u.expire()
	u.refused("runink login", "node", "list")

	// bob has a machine without a browser. An operator ends his session.
	b := newColleague(t, c, p)
	if out := b.logIn("bob", "--device"); !strings.Contains(out, "without a role yet") {
		t.Errorf("runink login --device: %s", out)
	}
	b.refused("no group of user:bob@example.com has a role", "ps")
	c.ok("auth", "bind", "--group", "everybody", "--role", "viewer", "--herd", "sales")
	p.SetUser(t, "bob", servers.OIDCUser{Groups: []string{"everybody"}})
	b.expire()
	b.ok("ps")
	var sessions struct{ Sessions []struct{ ID, Name string } }
	if err := json.Unmarshal([]byte(c.ok("auth", "sessions", "-o", "json")), &sessions); err != nil {
		t.Fatal(err)
	}
	if len(sessions.Sessions) != 1 || sessions.Sessions[0].Name != "bob@example.com" {
		t.Fatalf("the sessions are %+v", sessions)
	}
	c.ok("auth", "revoke", sessions.Sessions[0].ID)
	b.refused("was ended", "ps")
	b.logIn("bob")
	b.ok("ps")

	// dana opens the page of a run in a browser, logs in there, and sees why it waits.
	p.SetUser(t, "dana", servers.OIDCUser{Groups: []string{"everybody"}})
	c.ok("auth", "provider", "set", "--issuer", p.Issuer, "--client", p.Page)
	var waiting struct{ Runs []struct{ ID string } }
	if err := json.Unmarshal([]byte(b.ok("ps", "-o", "json")), &waiting); err != nil || len(waiting.Runs) == 0 {
		t.Fatalf("%v: %+v", err, waiting)
	}
	run := page + "runs/" + waiting.Runs[0].ID
	browser := servers.Chromium(t, t.Context())
	see := func(what, expression string) {
		t.Helper()
		look := func() error {
			_, err := chromedp.Run(browser, chromedp.Poll[chromedp.Void](expression, chromedp.WithPollingMutation(), chromedp.WithPollingTimeout(time.Minute)))
			return err
		}
		err := look()
		for err != nil && strings.Contains(err.Error(), "(-32000)") { // another page has come meanwhile
			err = look()
		}
		if err != nil {
			said, _ := chromedp.Run(browser, chromedp.Evaluate[string]("location.href + '\\n' + document.body.innerText")) // its error says less than the page
			t.Fatalf("waiting for %s: %v\nthe page says:\n%s", what, err, said)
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
	see("the provider's question", "location.href.startsWith('"+p.Issuer+"') && !document.querySelector('input[name=login]') && document.querySelector('button')")
	do(chromedp.Click(chromedp.CSS("button")))
	see("the run", "location.href === '"+run+"' && document.querySelector('header').innerText.includes('dana@example.com') && document.querySelector('#reason')?.innerText.includes('Why it waits')")
	b.ok("logout")
	b.refused("operator.key", "ps")
}

func TestBrowserReturnsToAFixedPortIfOneIsFree(t *testing.T) {
	listen := func(ports ...int) (net.Listener, int) {
		l, err := listenForBrowser(t.Context(), ports)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() }) // the test has closed one of them
		return l, l.Addr().(*net.TCPAddr).Port
	}
	_, taken := listen()
	l, free := listen(taken)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, got := listen(taken, free); got != free {
		t.Errorf("the port is %d, and %d was free", got, free)
	}
}
