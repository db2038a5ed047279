package configuration_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

const largeNodes, largeUsers = 10_000, 20_000

// largeSite has random names, so that it compresses no better than a real site.
func largeSite() string {
	r := rand.New(rand.NewPCG(1, 2))
	var herds, labels, machines, users, groups strings.Builder
	for i := range 500 {
		fmt.Fprintf(&herds, "  - {name: project%d, quota: {milli_cpu: %d000}}\n", i, r.IntN(4000))
	}
	for first := 1; first <= largeNodes; first += 40 {
		fmt.Fprintf(&labels, "  - {nodes: 'w[%d-%d]', labels: {rack: r%d, pool: batch}}\n", first, first+39, first/40)
	}
	for i := range largeNodes {
		fmt.Fprintf(&machines, "  - {id: '52:54:%02x:%02x:%02x:%02x', node: w%d, role: worker}\n", r.IntN(256), r.IntN(256), i>>8, i&255, i+1)
	}
	for i := range largeUsers {
		name := make([]byte, 8)
		for at := range name {
			name[at] = byte('a' + r.IntN(26))
		}
		fmt.Fprintf(&users, "    - {name: %s, uid: %d, gid: %[2]d, groups: [%d, %d], herds: [project%d], logins: ['user:%[1]s@example.test']}\n",
			name, 100_000+i, 5000+r.IntN(500), 5000+r.IntN(500), r.IntN(500))
		fmt.Fprintf(&groups, "    - {name: %s, gid: %d}\n", name, 100_000+i)
	}
	return fmt.Sprintf("herds:\n%snode_labels:\n%smachines:\n%ssite:\n  users:\n%s  groups:\n%s", &herds, &labels, &machines, &users, &groups)
}

//test:covers controlplane/barn controlplane/services/site cmd/runink/admin/configfile
func TestLargeSite(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	cl := inprocess.New(t)
	cl.Timeout = 10 * time.Minute
	cl.WithCommands(func(reg *barn.Registry) {
		reg.Handle("test.nodes", 1, barn.JSONAction(func(tx *barn.Tx, n int) (err error) {
			for i := 1; i <= n && err == nil; i++ {
				err = barn.Put(tx, fmt.Sprint("/nodes/w", i), identity.Node{Name: fmt.Sprint("w", i), Role: "worker"})
			}
			return err
		}))
	})
	c := bootstrap(t, cl)
	if err := c.host.Propose(c.Context(), "test.nodes", largeNodes, "", nil); err != nil {
		t.Fatal(err)
	}
	timed := func(what string, fn func()) {
		started := time.Now()
		fn()
		t.Logf("%s: %s", what, time.Since(started).Round(time.Millisecond))
	}
	timed("first apply", func() { c.mustApply(largeSite()) })
	var exported string
	timed("export", func() { exported = c.export() })
	if users := strings.Count(exported, " uid: "); users != largeUsers || !strings.Contains(exported, "nodes: w[1-10000]\n") {
		t.Fatalf("the export has %d users, or lacks the labels", users)
	}
	timed("apply without changes", func() { c.mustNotWrite(func() { c.mustApply(exported, prune) }) })
	first := strings.Index(exported, "  users:\n") + len("  users:\n")
	second := first + strings.Index(exported[first:], "\n    - name:") + 1
	timed("deletion of one user", func() {
		if resp := c.mustApply(exported[:first]+exported[second:], prune); len(resp.Changes) != 1 {
			t.Errorf("got %d changes, want one", len(resp.Changes))
		}
	})
	if entries := c.Audit("configuration.apply"); len(entries) != 2 {
		t.Errorf("got %d audit entries, want 2", len(entries))
	}
}
