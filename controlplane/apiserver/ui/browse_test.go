package ui_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// events opens an event stream and returns a function that reads its next event. The name is empty at the end of the
// stream.
func events(b *inprocess.Browser, path string) func() (name, html string) {
	b.Cluster.T.Helper()
	resp := b.Open(http.MethodGet, path, nil, "Accept", "text/event-stream")
	b.Cluster.T.Cleanup(func() { resp.Body.Close() })
	if got := resp.Header.Get("Content-Type"); got != "text/event-stream" {
		b.Cluster.T.Fatalf("%s: %s, %s", path, resp.Status, got)
	}
	in := bufio.NewScanner(resp.Body)
	in.Buffer(nil, 1<<20)
	return func() (name, html string) {
		for in.Scan() && in.Text() != "" {
			if n, ok := strings.CutPrefix(in.Text(), "event: "); ok {
				name = n
			} else if data, ok := strings.CutPrefix(in.Text(), "data: "); !ok || json.Unmarshal([]byte(data), &html) != nil {
				b.Cluster.T.Fatalf("invalid event line %q", in.Text())
			}
		}
		return name, html
	}
}

// A user logs in, follows a run and its logs live, and cancels the run. User-supplied text is escaped.
func TestWebUI(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const markup = `<script>alert("1")</script>`
	const rows = `{"a":"</script>"}` + "\n" + `{"a":"second"}` + "\n"
	c := inprocess.OneNode(t)
	release := make(chan struct{})
	a := c.NewAgent(c.Nodes["n1"], inprocess.NewLiveSet())
	a.Log = func(r *v1.LogRequest) string {
		if r.Stream == "stderr" {
			return ""
		}
		return markup + "\rdata: x\n\nlast"
	}
	a.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		switch as.Params["min"] {
		case "15":
			return inprocess.BlockUntil(release, inprocess.Success(nil))(ctx, as)
		case "17":
			return inprocess.Success(map[string]string{"out": rows})
		}
		return inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 1, Kind: "invalid", Message: markup, Hint: "correct " + markup}}
	}
	a.Start()
	b := c.Browser(c.Nodes["n1"])

	resp, body := b.Do(http.MethodGet, "/ui/?state=running", nil)
	if got := resp.Request.URL.RequestURI(); got != "/ui/login?next=%2Fui%2F%3Fstate%3Drunning" || !strings.Contains(body, `name="key"`) {
		t.Fatalf("request without a session ended at %s, want the login page:\n%s", got, body)
	}
	for name, want := range map[string]string{
		"Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
		"X-Content-Type-Options":  "nosniff", "Referrer-Policy": "same-origin", "Cache-Control": "no-store",
	} {
		if got := resp.Header.Get(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	size := len(body)
	for _, m := range regexp.MustCompile(`"(/ui/static/[^"]+)"`).FindAllStringSubmatch(body, -1) {
		resp, file := b.Do(http.MethodGet, m[1], nil)
		size += len(file)
		if resp.StatusCode != http.StatusOK || !strings.Contains(resp.Header.Get("Cache-Control"), "immutable") {
			t.Errorf("%s: %s, %v", m[1], resp.Status, resp.Header)
		}
	}
	if size > 100_000 {
		t.Errorf("the first page loads %d bytes, want at most 100000", size)
	}
	if at, body := b.Login("rk_wrong", "/ui/"); at != "/ui/login" || !strings.Contains(body, `role="alert"`) {
		t.Errorf("login with a wrong key ended at %s, want the login page with an alert:\n%s", at, body)
	}
	if at, body := b.Login(c.CreateKey("analytics", "runner"), "/ui/?state=running"); at != "/ui/?state=running" || !strings.Contains(body, "No matching runs") {
		t.Fatalf("login ended at %s, want the requested page with no runs:\n%s", at, body)
	}

	id := c.WaitRunning(c.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})).Id).Id
	if _, body := b.Do(http.MethodGet, "/ui/?state=running", nil); !strings.Contains(body, "/ui/runs/"+id) {
		t.Errorf("the list does not contain run %s:\n%s", id, body)
	}
	if _, body := b.Do(http.MethodGet, "/ui/runs/"+id, nil); !strings.Contains(body, `data-live="/ui/runs/`+id+`/live"`) || !strings.Contains(body, "Cancel the run") {
		t.Errorf("unexpected page for a running run:\n%s", body)
	}
	next := events(b, "/ui/runs/"+id+"/live")
	if name, html := next(); name != "part" || !strings.Contains(html, `class="state running"`) || !strings.Contains(html, "out reads from in.") {
		t.Fatalf("first event = %q, want a part that shows the running run:\n%s", name, html)
	}
	forged, body := b.Do(http.MethodPost, "/ui/runs/"+id+"/cancel", nil, "Sec-Fetch-Site", "cross-site")
	if r, err := c.Runs().Get(c.Context(), &v1.GetRunRequest{Id: id}); forged.StatusCode != http.StatusForbidden || err != nil || r.GetState() != "running" {
		t.Errorf("cross-site form: %s; the run is %s, %v\n%s", forged.Status, r.GetState(), err, body)
	}
	if resp, _ := b.Do(http.MethodPost, "/ui/runs/"+id+"/cancel", nil); resp.Request.URL.Path != "/ui/runs/"+id {
		t.Errorf("the cancellation redirected to %s (%s), want the run's page", resp.Request.URL, resp.Status)
	}
	last := ""
	for name, html := next(); name != "end"; name, html = next() {
		if name == "" {
			t.Fatal("the stream closed without an end event")
		}
		if name == "part" {
			last = html
		}
	}
	if !strings.Contains(last, `class="state cancelled"`) || strings.Contains(last, "Cancel the run") {
		t.Errorf("the last event must show a cancelled run and no cancel button:\n%s", last)
	}

	submit := func(min string) string {
		t.Helper()
		req := c.Request(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{}))
		req.Params = map[string]string{"min": min}
		run, err := c.Runs().Submit(c.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		return run.GetId()
	}
	id = c.AwaitRun(submit("16"), "failed", func(r *v1.Run) bool { return r.State == "failed" }).Id
	_, body = b.Do(http.MethodGet, "/ui/runs/"+id, nil)
	if !strings.Contains(body, "Why it failed") || !strings.Contains(body, "&lt;script&gt;alert(") || strings.Contains(body, markup) {
		t.Errorf("unexpected page for a failed run:\n%s", body)
	}
	if _, body := b.Do(http.MethodGet, "/ui/runs/"+id+"/logs", nil); !strings.Contains(body, `data-log="/ui/runs/`+id+`/logs/live"`) {
		t.Errorf("the logs page does not link to the live log:\n%s", body)
	}
	next = events(b, "/ui/runs/"+id+"/logs/live")
	all := ""
	for name, html := next(); name != "end"; name, html = next() {
		if name == "" || name == "stop" {
			t.Fatalf("the logs ended with %q: %s", name, html)
		}
		all += html
	}
	if want := "<div><b>s0</b> &lt;script&gt;alert(&#34;1&#34;)&lt;/script&gt;\rdata: x</div><div><b>s0</b> </div><div><b>s0</b> last</div>"; !strings.Contains(all, want) {
		t.Errorf("logs:\n%q\ndo not contain\n%q", all, want)
	}
	text, body := b.Do(http.MethodGet, "/ui/runs/"+id+"/logs/text", nil)
	if text.Header.Get("Content-Type") != "text/plain; charset=utf-8" || !strings.Contains(body, markup) {
		t.Errorf("unexpected logs as text, with Content-Type %s:\n%s", text.Header.Get("Content-Type"), body)
	}

	id = c.Submit(inprocess.SlicesPlan(1, plan.Requires{MilliCPU: 64_000}, plan.Affinity{})).Id
	c.AwaitRun(id, "waited", func(r *v1.Run) bool { return r.Reason != "" })
	if _, body := b.Do(http.MethodGet, "/ui/runs/"+id, nil); !strings.Contains(body, "Why it is waiting") || !strings.Contains(body, "<td>cpu</td>") {
		t.Errorf("unexpected page for a waiting run:\n%s", body)
	}

	id = c.WaitSucceeded(submit("17")).Id
	if _, body := b.Do(http.MethodGet, "/ui/runs/"+id+"/outputs/out", nil); !strings.Contains(body, "&lt;/script&gt;</td></tr><tr><td>second</td>") {
		t.Errorf("unexpected output page:\n%s", body)
	}
	if _, body := b.Do(http.MethodGet, "/ui/runs/"+id+"/lineage", nil); !strings.Contains(body, "out.jsonl") || !strings.Contains(body, "in.jsonl") {
		t.Errorf("unexpected lineage page:\n%s", body)
	}
	resp, body = b.Do(http.MethodGet, "/ui/runs/"+id+"/outputs/out/1", nil)
	if got := resp.Header.Get("Content-Disposition"); got != "attachment; filename=out.jsonl" || body != rows {
		t.Errorf("unexpected output download, with Content-Disposition %s:\n%s", got, body)
	}

	if _, body := b.Do(http.MethodGet, "/ui/nodes", nil); !strings.Contains(body, `id="node-n1"`) {
		t.Errorf("the nodes page does not list n1:\n%s", body)
	}

	c.PutHerd("other", &v1.Resources{})
	foreign := c.Browser(c.Nodes["n1"])
	if at, body := foreign.Login(c.CreateKey("other", "admin"), "//example.com/ui/"); at != "/ui/" || strings.Contains(body, id) {
		t.Errorf("another herd's login ended at %s, want /ui/ without the run:\n%s", at, body)
	}
	for _, path := range []string{"", "/logs", "/logs/text", "/outputs/out", "/outputs/out/1", "/lineage"} {
		if resp, body := foreign.Do(http.MethodGet, "/ui/runs/"+id+path, nil); resp.StatusCode != http.StatusNotFound || strings.Contains(body, "test.dsl") {
			t.Errorf("/ui/runs/ID%s for another herd's run: got %s, want status 404:\n%s", path, resp.Status, body)
		}
	}
	for _, path := range []string{"/ui/search?q=t", "/ui/datasets", "/ui/?q=test&sort=name", "/ui/lineage?column=a&dataset=analytics/file://in.jsonl"} {
		_, own := b.Do(http.MethodGet, path, nil)
		_, other := foreign.Do(http.MethodGet, path, nil)
		if private := regexp.MustCompile(id + "|out.jsonl"); !private.MatchString(own) || private.MatchString(other) {
			t.Errorf("%s must show the run or its output only to the run's herd. The run's herd sees:\n%s\nAnother herd sees:\n%s", path, own, other)
		}
	}
	for _, path := range []string{"/ui/?sort=colour", "/ui/lineage", "/ui/runs/" + id + "/logs?regexp=yes&q=("} {
		if resp, body := b.Do(http.MethodGet, path, nil); resp.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: %s\n%s", path, resp.Status, body)
		}
	}
	if name, html := events(foreign, "/ui/runs/"+id+"/live")(); name != "stop" || !strings.Contains(html, "run &#34;"+id+"&#34; not found") {
		t.Errorf("live view of another herd's run: got event %s with %s, want stop and a not-found error", name, html)
	}

	if resp, _ := b.Do(http.MethodPost, "/ui/logout", nil); resp.Request.URL.Path != "/ui/login" {
		t.Errorf("the logout redirected to %s, want /ui/login", resp.Request.URL)
	}
	if resp, _ := b.Do(http.MethodGet, "/ui/", nil); resp.Request.URL.Path != "/ui/login" {
		t.Errorf("a request after the logout ended at %s, want /ui/login", resp.Request.URL)
	}
}

// The "Run again" form starts a new run from an earlier run. Submitting the same form repeatedly starts only one
// run.
func TestRunAgain(t *testing.T) {
	const markup = `"><script>alert(1)</script>`
	c := inprocess.OneNode(t)
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Params = append(p.Params, plan.Param{Name: "note", Type: "string"})
	req := c.Request(p)
	req.Params = map[string]string{"note": markup}
	run, err := c.Runs().Submit(c.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	page := "/ui/runs/" + run.GetId()
	runs := func() int {
		t.Helper()
		list, err := c.Runs().List(c.Context(), &v1.ListRunsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return len(list.GetRuns())
	}

	viewer := c.Browser(c.Nodes["n1"])
	if _, body := viewer.Login(c.CreateKey("analytics", "viewer"), page); strings.Contains(body, "Run again") {
		t.Errorf("a viewer sees the Run again button:\n%s", body)
	}
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		if resp, body := viewer.Do(method, page+"/again", url.Values{"request": {"by-a-viewer"}}); resp.StatusCode != http.StatusForbidden || strings.Contains(body, "Start the run") {
			t.Errorf("%s by a viewer: got %s, want status 403:\n%s", method, resp.Status, body)
		}
	}

	b := c.Browser(c.Nodes["n1"])
	if _, body := b.Login(c.CreateKey("analytics", "runner"), page); !strings.Contains(body, page+"/again") {
		t.Errorf("a runner does not see the Run again button:\n%s", body)
	}
	_, body := b.Do(http.MethodGet, page+"/again", nil)
	id := regexp.MustCompile(`name="request" value="([^"]+)"`).FindStringSubmatch(body)
	if id == nil || !strings.Contains(body, `name="param.min" value="15"`) || strings.Contains(body, markup) {
		t.Fatalf("unexpected form:\n%s", body)
	}
	form := url.Values{"request": {id[1]}, "param.min": {"many"}, "param.note": {markup}}
	if resp, body := b.Do(http.MethodPost, page+"/again", form); resp.StatusCode != http.StatusBadRequest || !strings.Contains(body, `role="alert"`) || !strings.Contains(body, `value="many"`) {
		t.Errorf("form with an invalid parameter: got %s, want status 400 and an alert:\n%s", resp.Status, body)
	}
	form.Set("param.min", "16")
	if resp, _ := b.Do(http.MethodPost, page+"/again", form, "Sec-Fetch-Site", "cross-site"); resp.StatusCode != http.StatusForbidden {
		t.Errorf("cross-site form: got %s, want status 403", resp.Status)
	}
	if n := runs(); n != 1 {
		t.Fatalf("%d runs exist before a valid form was sent, want 1", n)
	}
	first, body := b.Do(http.MethodPost, page+"/again", form)
	again, _ := b.Do(http.MethodPost, page+"/again", form)
	if at := first.Request.URL.Path; at == page || !strings.HasPrefix(at, "/ui/runs/") || strings.HasSuffix(at, "/again") || again.Request.URL.Path != at {
		t.Fatalf("the form redirected to %s, and then to %s:\n%s", at, again.Request.URL.Path, body)
	}
	next, err := c.Runs().Get(c.Context(), &v1.GetRunRequest{Id: strings.TrimPrefix(first.Request.URL.Path, "/ui/runs/")})
	if err != nil || runs() != 2 {
		t.Fatalf("%d runs exist, want 2: %v", runs(), err)
	}
	if next.GetParams()["min"] != "16" || next.GetParams()["note"] != markup || next.GetBundleDigest() != run.GetBundleDigest() || next.GetInputs()[0].GetDigest() != run.GetInputs()[0].GetDigest() {
		t.Errorf("unexpected new run %v", next)
	}
	form.Set("param.min", "17")
	if resp, body := b.Do(http.MethodPost, page+"/again", form); resp.StatusCode != http.StatusConflict || strings.Contains(body, id[1]) {
		t.Errorf("the same form with another parameter: got %s, want status 409 and a new request ID:\n%s", resp.Status, body)
	}
}

func TestRunAgainPrefersTheNewerVersion(t *testing.T) {
	c := inprocess.OneNode(t)
	c.StartOutputWorker()
	submit := func(column string) *v1.Run {
		return c.WaitSucceeded(c.Submit(inprocess.CopyPlan("clean", "file://raw", "file://orders", column)).GetId())
	}
	old, corrected := submit("wrong"), submit("right")
	b, page := c.Browser(c.Nodes["n1"]), "/ui/runs/"+old.GetId()+"/again"
	if _, body := b.Login(c.CreateKey("analytics", "runner"), page); !strings.Contains(body, "Use the newer version of run "+corrected.GetId()) {
		t.Errorf("the form does not name the newer version:\n%s", body)
	}
	for version, want := range map[string]*v1.Run{"": corrected, "same": old} {
		resp, body := b.Do(http.MethodPost, "/ui/runs/"+old.GetId()+"/again", url.Values{"request": {"version-" + version}, "version": {version}, "param.min": {"1"}})
		next, err := c.Runs().Get(c.Context(), &v1.GetRunRequest{Id: strings.TrimPrefix(resp.Request.URL.Path, "/ui/runs/")})
		if err != nil || next.GetBundleDigest() != want.GetBundleDigest() {
			t.Errorf("with version %q, the new run is %v, %v; want the bundle of %s\n%s", version, next, err, want.GetId(), body)
		}
	}
}

// An operator sees the entire cluster. Other users see what their roles allow.
func TestOperatorPages(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNode(t)
	id := c.Submit(inprocess.SlicesPlan(1, plan.Requires{MilliCPU: 64_000}, plan.Affinity{})).Id
	c.AwaitRun(id, "waited", func(r *v1.Run) bool { return r.Reason != "" })
	session, err := v1.NewLoginServiceClient(c.Operator()).Open(c.Context(), &v1.OpenSessionRequest{Client: "a test"})
	if err != nil {
		t.Fatal(err)
	}
	b := c.Browser(c.Nodes["n1"])
	if at, body := b.Login(session.GetToken(), "/ui/queue"); at != "/ui/queue" || !strings.Contains(body, "/ui/runs/"+id) || !strings.Contains(body, "the cluster has no node") {
		t.Errorf("login ended at %s, want the queue page with the waiting run:\n%s", at, body)
	}
	for path, want := range map[string]string{
		"/ui/herds":                        `id="herd-analytics"`,
		"/ui/control":                      `responding</span></td><td class="number wide">0</td>`,
		"/ui/events?kind=run":              "/ui/runs/" + id,
		"/ui/events?kind=run&herd=%3Cb%3E": `value="&lt;b&gt;"`,
		"/ui/audit":                        "runs.submit",
		"/ui/audit?action=runs.submit":     id,
		"/ui/audit?by=alice&from=2020-01-01&object=" + id: "runs.submit",
		"/ui/audit?by=nobody":                             "No entries match",
		"/ui/audit?to=2020-01-01":                         "No entries match",
		"/ui/audit?from=today":                            "is not a date",
		"/ui/audit?action=%3Cb%3E":                        "No entries match",
		"/ui/audit?action=runs.submit&after=1":            "First page",
		"/ui/audit?after=" + url.QueryEscape("x"):         "invalid entry number",
	} {
		if _, body := b.Do(http.MethodGet, path, nil); !strings.Contains(body, want) {
			t.Errorf("%s does not contain %q:\n%s", path, want, body)
		}
	}
	if _, body := b.Do(http.MethodGet, "/ui/nodes", nil); strings.Contains(body, "certificates (warning)") {
		t.Errorf("unexpected certificate warning in a new cluster:\n%s", body)
	}
	cert, key := inprocess.SelfSignedPair(t, "runink.test", time.Now().Add(30*time.Minute))
	if _, err := v1.NewClusterServiceClient(c.Operator()).SetAddress(c.Context(), &v1.SetAddressRequest{Url: "https://runink.test", Certificate: cert, Key: key}); err != nil {
		t.Fatal(err)
	}
	c.Eventually("a warning about the expiring certificate", func() error {
		if _, body := b.Do(http.MethodGet, "/ui/nodes", nil); !strings.Contains(body, "the certificate of https://runink.test expires") {
			return fmt.Errorf("the nodes page is:\n%s", body)
		}
		return nil
	})
	next := events(b, "/ui/events/live?kind=run")
	for name, html := next(); !strings.Contains(html, id); name, html = next() {
		if name == "" || name == "stop" {
			t.Fatalf("the events ended with %q: %s", name, html)
		}
	}
	if _, err := c.Runs().Cancel(c.Context(), &v1.CancelRunRequest{Id: id, RequestId: "cancel-it-now"}); err != nil {
		t.Fatal(err)
	}
	for name, html := next(); !strings.Contains(html, "cancelled"); name, html = next() {
		if name == "" || name == "stop" {
			t.Fatalf("the events ended with %q: %s", name, html)
		}
	}

	// When a session ends, its event stream tells the browser to reconnect. Reconnecting would renew an expired
	// session, but fails for a revoked session.
	if _, err := v1.NewLoginServiceClient(c.Operator()).RevokeSession(c.Context(), &v1.RevokeSessionRequest{Id: session.GetId()}); err != nil {
		t.Fatal(err)
	}
	for name, html := next(); name != "pause"; name, html = next() {
		if name == "" || name == "stop" {
			t.Fatalf("the events ended with %q: %s", name, html)
		}
	}
	if name, html := events(b, "/ui/events/live")(); name != "stop" {
		t.Errorf("a revoked session gets event %q, want stop: %s", name, html)
	}

	viewer := c.Browser(c.Nodes["n1"])
	if _, body := viewer.Login(c.CreateKey("analytics", "viewer"), "/ui/"); strings.Contains(body, "/ui/audit") {
		t.Errorf("a viewer sees a link to the audit log:\n%s", body)
	}
	if resp, body := viewer.Do(http.MethodGet, "/ui/nodes", nil); resp.StatusCode != http.StatusOK || strings.Contains(body, "certificates (warning)") {
		t.Errorf("nodes page for a viewer: got %s, want status 200 and no warning:\n%s", resp.Status, body)
	}
	for _, path := range []string{"/ui/audit", "/ui/control", "/ui/certificates"} {
		if resp, body := viewer.Do(http.MethodGet, path, nil); resp.StatusCode != http.StatusForbidden {
			t.Errorf("%s for a viewer: got %s, want status 403:\n%s", path, resp.Status, body)
		}
	}
}

// A run's page updates live, regardless of which control node serves the page.
func TestWebUIOnFollower(t *testing.T) {
	c := inprocess.ThreeNodes(t)
	release := make(chan struct{})
	a := c.Worker("w1", inprocess.NewLiveSet())
	a.Work = inprocess.BlockUntil(release, inprocess.Success(nil))
	a.Start()
	id := c.WaitRunning(c.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})).Id).Id
	b := c.Browser(c.Follower())
	if at, body := b.Login(c.CreateKey("analytics", "viewer"), "/ui/runs/"+id); at != "/ui/runs/"+id || strings.Contains(body, "Cancel the run") {
		t.Fatalf("a viewer's login ended at %s, want the run's page without a cancel button:\n%s", at, body)
	}
	next := events(b, "/ui/runs/"+id+"/live")
	if name, html := next(); name != "part" || !strings.Contains(html, `class="state running"`) {
		t.Fatalf("first event = %q, want a part that shows the running run:\n%s", name, html)
	}
	close(release)
	last := ""
	for name, html := next(); name != "end"; name, html = next() {
		if name == "" || name == "stop" {
			t.Fatalf("the stream ended with %q: %s", name, html)
		}
		last += html
	}
	if !strings.Contains(last, `class="state succeeded"`) {
		t.Errorf("the page does not show that the run succeeded:\n%s", last)
	}
}

func TestRunPageLinksToItsPipeline(t *testing.T) {
	c := inprocess.OneNode(t)
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Schedule = &plan.Schedule{Times: "0 6 1 1 *", Missed: plan.MissedSkip, Overlap: "wait"}
	req := c.Request(p)
	run, err := c.Runs().Submit(c.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	b, page, link := c.Browser(c.Nodes["n1"]), "/ui/runs/"+run.GetId(), `href="/ui/pipeline?herd=analytics&amp;name=`+run.GetName()+`"`
	if _, body := b.Login(c.CreateKey("analytics", "viewer"), page); !strings.Contains(body, `id="facts"`) || strings.Contains(body, link) {
		t.Errorf("without a schedule, want the run's page without a link:\n%s", body)
	}
	put := &v1.PutScheduleRequest{RequestId: "put-schedule", Herd: "analytics", BundleDigest: req.GetBundleDigest(), Inputs: req.GetInputs()}
	if _, err := v1.NewScheduleServiceClient(c.Operator()).Put(c.Context(), put); err != nil {
		t.Fatal(err)
	}
	if _, body := b.Do(http.MethodGet, page, nil); !strings.Contains(body, link) {
		t.Errorf("the page has no %s:\n%s", link, body)
	}
}

func TestDownloadEscapesFormulas(t *testing.T) {
	const file, escaped = "=a;b\n=1+1;-2\nx;@y", "'=a;b\n'=1+1;-2\nx;'@y"
	var compressed bytes.Buffer
	z := gzip.NewWriter(&compressed)
	if _, err := z.Write([]byte(file)); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	for compression, stored := range map[string]string{"": file, "gzip": compressed.String()} {
		c := inprocess.OneNode(t)
		a := c.NewAgent(c.Nodes["n1"], inprocess.NewLiveSet())
		a.Work = func(context.Context, *v1.SliceAssignment) inprocess.Exit {
			return inprocess.Success(map[string]string{"out": stored})
		}
		a.Start()
		b := c.Browser(c.Nodes["n1"])
		b.Login(c.CreateKey("analytics", "viewer"), "/ui/")
		p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
		p.Blocks[1].URI, p.Blocks[1].Format, p.Blocks[1].ReadOptions = "file://out.csv", "csv", &plan.ReadOptions{Delimiter: ";", Compression: compression}
		page := "/ui/runs/" + c.WaitSucceeded(c.Submit(p).Id).Id + "/outputs/out"
		if _, body := b.Do(http.MethodGet, page, nil); !strings.Contains(body, page+`/1?exact"`) {
			t.Errorf("the page has no link to the exact file:\n%s", body)
		}
		for query, want := range map[string]string{"": escaped, "?exact": stored} {
			if _, body := b.Do(http.MethodGet, page+"/1"+query, nil); body != want {
				t.Errorf("compression %q, query %q: got %q, want %q", compression, query, body, want)
			}
		}
	}
}
