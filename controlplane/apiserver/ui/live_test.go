package ui_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// Logged-in users at one address open more live pages than the per-address connection limit. Every page must still
// show that the run finishes.
func TestManyLivePages(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const pages = 500
	c := inprocess.OneNode(t)
	c.Timeout = 10 * time.Minute // The first page stays open for the whole test.
	release := make(chan struct{})
	a := c.NewAgent(c.Nodes["n1"], inprocess.NewLiveSet())
	a.Work = inprocess.BlockUntil(release, inprocess.Success(nil))
	a.Start()
	b := c.Browser(c.Nodes["n1"])
	if at, body := b.Login(c.CreateKey("analytics", "viewer"), "/ui/"); at != "/ui/" {
		t.Fatalf("login ended at %s, want /ui/:\n%s", at, body)
	}
	id := c.WaitRunning(c.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})).Id).Id
	var live []func() (name, html string)
	for range pages {
		c.Browser(c.Nodes["n1"]).Do(http.MethodGet, "/ui/static/page.js", nil) // on a second connection, as browsers do
		next := events(b, "/ui/runs/"+id+"/live")
		if name, html := next(); name != "part" || !strings.Contains(html, `class="state running"`) {
			t.Fatalf("page %d begins with %q: %s", len(live), name, html)
		}
		live = append(live, next)
	}
	if at, body := c.Browser(c.Nodes["n1"]).Login(c.CreateKey("analytics", "viewer"), "/ui/"); at != "/ui/" {
		t.Fatalf("another user at the same address cannot log in: %s\n%s", at, body)
	}
	close(release)
	c.AwaitRun(id, "over", func(r *v1.Run) bool { return r.GetState() == "succeeded" })
	for i, next := range live {
		last := ""
		for name, html := next(); name != "end"; name, html = next() {
			if name == "" || name == "stop" {
				t.Fatalf("page %d ended with %q: %s", i, name, html)
			}
			if name == "part" {
				last = html
			}
		}
		if !strings.Contains(last, `class="state succeeded"`) {
			t.Fatalf("page %d does not show that the run succeeded:\n%s", i, last)
		}
	}
}
