package configuration_test

import (
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/configfile"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/configedit"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

const site = `herds:
  - name: analytics
  - name: lab
    egress: ["127.0.0.1:1"]
service_accounts:
  - {herd: lab, name: ci, role: runner, description: builds}
node_labels:
  - {nodes: "w[1-2]", labels: {pool: batch}}
  - {nodes: w2, labels: {rack: "7"}}
lineage_endpoints:
  - {herd: lab, url: "http://127.0.0.1:1"}
site:
  budgets:
    - {name: ada@lab, cpu_seconds: 100h}
  users:
    - {name: ada, uid: 2001, gid: 2000, herds: [lab], logins: ["user:a"]}
    - {name: bob, uid: 2002, gid: 2000, herds: [lab], logins: ["user:b"]}
  partitions:
    - {name: batch, selector: pool=batch, max_time_seconds: 2d, is_default: true}
  accounts:
    - {name: lab, qos: [long]}
  qos:
    - {name: long}
  reservations:
    - {name: past, nodes: "w[1-2]", start: 2020-01-01T00:00:00Z, end: 2020-01-02T00:00:00Z, maintenance: true}
`

func edited(text string, oldAndNew ...string) string {
	return strings.NewReplacer(oldAndNew...).Replace(text)
}

func TestApplyIsOneAuditedEntry(t *testing.T) {
	c := start(t, "w1", "w2")
	c.mustNotWrite(func() { c.mustApply(site, dryRun) })
	c.mustApply(site)
	entries := c.Audit("configuration.apply")
	if len(entries) != 1 || len(c.Audit("site.put")) != 0 {
		t.Fatalf("got the audit entries %v, want a single one", entries)
	}
	for _, want := range []string{"identity.herd_put:herd: lab", "user ada: uid 2001", `"max_time_seconds":172800`, "source: test.yaml"} {
		if !strings.Contains(fmt.Sprint(entries[0].Detail), want) {
			t.Errorf("the audit entry %v lacks %q", entries[0].Detail, want)
		}
	}
	requireEqual(t, "the labels", "node_labels:\n  - nodes: w[1-2]\n    labels:\n      pool: batch\n  - nodes: w2\n    labels:\n      rack: \"7\"\n",
		strings.Split(c.export("--only", "node_labels"), "revisions:")[0])
}

func TestErrorsHaveAPlace(t *testing.T) {
	c := start(t, "w1", "w2")
	for _, tc := range []struct {
		old, new string
		kind     errs.Kind
		want     string
	}{
		{"uid: 2002", "uid: 2001", errs.Exists, "test.yaml:17:19: put user bob: site.users[1].uid: user ada already has uid 2001"},
		{`"user:b"`, `"user:a"`, errs.Exists, "site.users[1].logins: user ada already has the login user:a"},
		{"name: bob", "name: ada", errs.Invalid, `test.yaml:17:7: site.users[1]: "ada" appears twice`},
		{"gid: 2000", "gid: 0", errs.Invalid, "test.yaml:16:30: check request: site.users[0].gid:"},
		{"qos: [long]", "qos: [short]", errs.NotFound, `test.yaml:21:19: put account lab: site.accounts[0].qos: QOS "short" not found`},
		{`"w[1-2]", labels`, `"w[1-3]", labels`, errs.NotFound, `test.yaml:8:5: label node: node_labels[0]`},
		{`rack: "7"`, `pool: gpu`, errs.Invalid, "test.yaml:9:17: node_labels[1].labels: an earlier entry gives node w2 the label pool=batch"},
		{`rack: "7"`, `"r k": x`, errs.Invalid, "test.yaml:9:17: label node: node_labels[1].labels: invalid label"},
		{`["127.0.0.1:1"]`, `[nowhere]`, errs.Invalid, "test.yaml:4:5: change egress: herds[1].egress:"},
		{"  accounts:", "    - {name: b, selector: x, is_default: true}\n  accounts:", errs.Invalid, "test.yaml:20:30: site.partitions[1].is_default: partition batch is already"},
		{"site:", "secrets: [{herd: lab, path: token}]\nsite:", errs.NotFound, "secrets[0].path: the cluster does not have the secret secrets/lab/token"},
	} {
		c.mustReject(tc.kind, tc.want, edited(site, tc.old, tc.new))
	}
}

func TestPrune(t *testing.T) {
	c := start(t, "w1", "w2")
	c.mustApply(site)
	withoutBob := edited(site, "    - {name: bob", "#")
	c.mustNotWrite(func() { c.mustApply(withoutBob) })
	c.mustNotWrite(func() { c.mustApply("site: {licences: []}", prune) })

	c.mustReject(errs.NotFound, `site.budgets[0].name: user "ada" not found`, edited(site, "    - {name: ada,", "#"), prune)
	c.mustReject(errs.Conflict, "prune long: site.qos: account lab still uses QOS long", "site: {qos: []}", prune)
	c.mustReject(errs.Denied, "herd lab may not connect to 127.0.0.1:1", "herds: [{name: lab}]")

	if resp := c.mustApply(withoutBob, prune); len(resp.Changes) != 1 || resp.Changes[0].Name != "bob" || resp.Changes[0].After != nil {
		t.Errorf("got the changes %v, want the deletion of bob", resp.Changes)
	}
	c.mustApply("herds: [{name: analytics}]\nlineage_endpoints: []\nservice_accounts: []\nsite: {users: [], budgets: [], accounts: [], qos: []}", prune)
	if got := c.export(); strings.Contains(got, "lab\n") || !strings.Contains(got, "name: batch") {
		t.Errorf("the herd lab must be gone, and the partition must remain:\n%s", got)
	}
}

func TestOnlyPruningDeletesLabels(t *testing.T) {
	c := start(t, "w1", "w2")
	c.mustApply(site)
	labels := func() string {
		return strings.Join(strings.Fields(strings.Split(c.export("--only", "node_labels"), "revisions:")[0]), " ")
	}
	c.mustNotWrite(func() { c.mustApply("node_labels: [{nodes: w2, labels: {pool: batch}}, {nodes: w1}]") })
	const moved = "node_labels: [{nodes: w2, labels: {pool: gpu}}]"
	c.mustApply(moved)
	requireEqual(t, "the merged labels", `node_labels: - nodes: w1 labels: pool: batch - nodes: w2 labels: pool: gpu rack: "7"`, labels())
	c.mustApply(moved, prune)
	requireEqual(t, "the pruned labels", "node_labels: - nodes: w2 labels: pool: gpu", labels())
}

func TestApplyRemovesAnOmittedDirectory(t *testing.T) {
	c := start(t, "w1", "w2")
	c.mustApply(edited(site, "uid: 2002,", "uid: 2002, directory: {herds: [lab], lapsed: [lab]},"))
	c.mustApply(site)
	if got := c.export("--only", "site.users"); strings.Contains(got, "directory") {
		t.Errorf("the directory remains:\n%s", got)
	}
}

func TestRecordsSwapUniqueValues(t *testing.T) {
	c := start(t, "w1", "w2")
	c.mustApply(site)
	swapped := edited(site, "2001", "2002", "2002", "2001", "user:a", "user:b", "user:b", "user:a", ", description: builds", "")
	if resp := c.mustApply(swapped); len(resp.Changes) != 3 {
		t.Errorf("got the changes %v, want both users and the account", resp.Changes)
	}
	c.mustNotWrite(func() { c.mustApply(swapped) })
}

func TestConcurrentChanges(t *testing.T) {
	c := start(t, "w1", "w2")
	c.mustApply(site)
	from := func(source string) option {
		return func(_ *cluster, _ *configfile.File, req *v1.ApplyConfigurationRequest) { req.Source = source }
	}
	expect := func(id string) option {
		return func(_ *cluster, _ *configfile.File, req *v1.ApplyConfigurationRequest) { req.Expect = id }
	}
	setDown := func(down bool) {
		t.Helper()
		_, err := configedit.Edit(c.Context(), c.api, []string{"site.partitions"}, func(config *v1.Configuration) error {
			config.Site.Partitions[0].Down = down
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	const conflict = "the cluster has changes in site.partitions"
	exported := c.export()
	limit := func(value string) string { return edited(exported, "max_time_seconds: 2d", "max_time_seconds: "+value) }

	// One file is edited and applied repeatedly, but a second copy of the export is stale.
	c.mustApply(limit("3d"), from("ada"))
	c.mustApply(limit("4d"), from("ada"))
	c.mustReject(errs.Conflict, conflict, limit("5d"), from("bob"))
	c.mustReject(errs.Conflict, conflict, site, from("new"))

	// A change in another section does not matter.
	c.PutHerd("other", nil)
	c.mustApply(limit("6d"), from("ada"))

	setDown(true)
	c.mustReject(errs.Conflict, conflict, limit("7d"), from("ada"))
	diff := c.mustApply(limit("7d"), from("ada"), dryRun)
	if fmt.Sprint(diff.Conflicts) != "[site.partitions]" {
		t.Errorf("got the conflicts %v", diff.Conflicts)
	}
	c.mustReject(errs.Conflict, "no longer those of diff", limit("8d"), from("ada"), expect(diff.DiffId))
	setDown(false)
	c.mustReject(errs.Conflict, "no longer those of diff", limit("7d"), from("ada"), expect(diff.DiffId))
	setDown(true)
	c.mustApply(limit("7d"), from("ada"), expect(diff.DiffId))
	c.mustApply(limit("8d"), from("ada"))
}

func TestConcurrentEditsLoseNothing(t *testing.T) {
	c := start(t)
	c.mustApply("site: {licences: [{name: matlab, count: 1}]}")
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() {
			_, err := configedit.Edit(c.Context(), c.api, []string{"site.licences"}, func(config *v1.Configuration) error {
				config.Site.Licences[0].Count++
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if got := c.export("--only", "site.licences"); !strings.Contains(got, "count: 13\n") {
		t.Errorf("12 increments of 1 gave:\n%s", got)
	}
}

func TestRetryHasNoFurtherEffect(t *testing.T) {
	c := start(t, "w1", "w2")
	sameID := func(_ *cluster, _ *configfile.File, req *v1.ApplyConfigurationRequest) {
		req.RequestId = "the-same-request"
	}
	c.mustApply(site, sameID)
	c.PutHerd("lab", &v1.Resources{MilliCpu: 1000})
	c.mustNotWrite(func() {
		if resp := c.mustApply(site, sameID); !resp.Replayed {
			t.Errorf("got %v, want a replay", resp)
		}
	})
}

// serveReceivers answers as an OpenID provider, a trace receiver and a BMC. It records the latest credential.
func serveReceivers(t *testing.T) (server *httptest.Server, ca string, authorization *atomic.Value) {
	authorization = &atomic.Value{}
	server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		authorization.Store(r.Header.Get("Authorization"))
		switch {
		case strings.HasSuffix(r.URL.Path, "openid-configuration"):
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"issuer": "https://%s", "authorization_endpoint": "https://%[1]s/a", "token_endpoint": "https://%[1]s/t", "jwks_uri": "https://%[1]s/k"}`, r.Host)
		case strings.HasPrefix(r.URL.Path, "/redfish"):
			fmt.Fprint(w, `{"PowerState": "On", "Actions": {"#ComputerSystem.Reset": {"target": "/redfish/reset"}}}`)
		}
	}))
	t.Cleanup(server.Close)
	return server, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})), authorization
}

func TestSecrets(t *testing.T) {
	c := start(t)
	server, ca, authorization := serveReceivers(t)
	file := fmt.Sprintf(`herds: [{name: analytics, egress: [%[3]q]}]
secrets: [{herd: analytics, path: signing}]
login: {provider: {issuer: %[1]q, client_id: runink, ca: %[2]q}, client_secret: login/client_secret}
notifications: [{herd: analytics, on: [failed], webhook: "%[1]s/hidden-1", secret: signing}]
traces: {url: %[1]q, ca: %[2]q, headers: {Authorization: traces/headers/Authorization}}
backups: {uri: %[4]q}
bmcs: [{node: n7, url: "redfish://admin@%[3]s/redfish/v1/Systems/1", password: bmcs/n7/password, fingerprint: "sha256:%[5]x"}]
`, server.URL, ca, server.Listener.Addr(), t.TempDir(), sha256.Sum256(server.Certificate().Raw))
	values := withSecrets("secrets/analytics/signing", "hidden-2", "login/client_secret", "hidden-3", "traces/headers/Authorization", "hidden-4\n", "bmcs/n7/password", "hidden-5")

	c.mustReject(errs.NotFound, "test.yaml:3:", file)
	c.mustReject(errs.Invalid, "expected the name of the secret, which is bmcs/n7/password", edited(file, "bmcs/n7/password", "hidden-5"), values)
	resp := c.mustApply(file, values)
	exported := c.export()
	if all := fmt.Sprint(resp, exported, c.Audit("configuration.apply")); strings.Contains(all, "hidden-") {
		t.Fatalf("a secret is visible in %s", all)
	}
	c.mustNotWrite(func() { c.mustApply(exported, prune) })
	c.mustNotWrite(func() { c.mustApply(file) })

	authorization.Store("")
	c.mustApply(edited(exported, "traces:\n", "traces:\n  link: https://example.test/{trace_id}\n"))
	if got := authorization.Load(); got != "hidden-4" {
		t.Errorf("the receiver got the header %q, want the stored one", got)
	}
	other, _, _ := serveReceivers(t)
	moved := edited(exported, server.URL+"/v1/traces", other.URL)
	c.mustReject(errs.Denied, "the stored secret traces/headers/Authorization belongs to another address", moved)
	c.mustApply(moved, values)

	c.mustApply("login: {}\ntraces: {}\nbackups: {}\nbmcs: []", prune)
	requireEqual(t, "the export", "login: {}\nbackups: {}\ntraces: {}\nbmcs: []\n", c.export("--only", "login", "traces", "backups", "bmcs"))
}

func TestLoggedInOperatorKeepsAccess(t *testing.T) {
	c := start(t)
	const bindings = "role_bindings:\n  - {group: admins, role: operator}\n  - {group: guests, role: operator}\n"
	c.mustApply(bindings)
	token, id, hash := identity.SessionText(make([]byte, 32))
	session := identity.Session{ID: id, Hash: hash, Subject: "1", Name: "ada", Groups: []string{"admins"}, Expires: time.Now().Add(time.Hour)}
	if err := c.host.Propose(c.Context(), identity.CmdSessionPut, session, "", nil); err != nil {
		t.Fatal(err)
	}
	c.api = c.Dial(apiclient.Config{APIKey: token}, pki.ClientOptions{})
	server, ca, _ := serveReceivers(t)
	c.mustReject(errs.Denied, "could lock you out", "role_bindings: []", overwrite, prune)
	c.mustReject(errs.Denied, "could lock you out", fmt.Sprintf("login: {provider: {issuer: %q, client_id: x, ca: %q}}", server.URL, ca), overwrite)
	c.mustApply(edited(bindings, "  - {group: guests", "#"), overwrite, prune)
}

func TestReplicasAgreeAfterAnApplyThroughAnyNode(t *testing.T) {
	three := inprocess.New(t)
	hosts := three.TrackHosts()
	three.Bootstrap()
	three.Join("n2")
	three.Join("n3")
	c := &cluster{Cluster: three, t: t}
	for i, address := range three.Addrs() {
		c.api = three.Operator(address)
		c.mustApply(edited(site, "w[1-2]", "n[1-2]", "w2", "n2", "2d", fmt.Sprint(i+1, "d")))
	}
	c.host = hosts.WaitLeader(three)
	want := c.state("/site/")
	for _, name := range []string{"n1", "n2", "n3"} {
		c.host = hosts.Get(name)
		three.Eventually("the state of "+name, func() error {
			if !maps.Equal(c.state("/site/"), want) {
				return errors.New("it differs from the leader's")
			}
			return nil
		})
	}
}

func TestEndOfAReservationIsNoConcurrentChange(t *testing.T) {
	c := start(t)
	const reservation = "site: {reservations: [{name: %s, nodes: n1, start: 1000, end: %d, maintenance: true}]}"
	isGone := func() error {
		if strings.Contains(c.export(), "name: brief") {
			return errors.New("the reservation is still exported")
		}
		return nil
	}
	c.Eventually("an apply before the end", func() error {
		_, err := c.apply(fmt.Sprintf(reservation, "brief", time.Now().Unix()+2))
		return err
	})
	c.Eventually("the end of the reservation", isGone)
	c.mustApply(fmt.Sprintf(reservation, "next", time.Now().Unix()+3600))
}

// All records of an apply have the same revision, so a service cannot use it to tell them apart.
func TestEndpointsOfOneApplyHaveTheirOwnSenders(t *testing.T) {
	c := start(t)
	server, _, _ := serveReceivers(t)
	awaitSenders := func(want int) {
		c.Eventually("the number of senders", func() error {
			var stacks strings.Builder
			err := pprof.Lookup("goroutine").WriteTo(&stacks, 2)
			if got := strings.Count(stacks.String(), "openlineage.(*sender).run("); got != want {
				return fmt.Errorf("got %d, want %d", got, want)
			}
			return err
		})
	}
	c.mustApply(fmt.Sprintf("herds: [{name: a, egress: [%q]}, {name: b, egress: [%[1]q]}]\nlineage_endpoints: [{herd: a, url: %q}, {herd: b, url: %[2]q}]",
		server.Listener.Addr(), server.URL))
	awaitSenders(2)
	c.mustApply("lineage_endpoints: []", prune)
	awaitSenders(0)
}

func TestSecretLimits(t *testing.T) {
	c := start(t)
	const secret = "secrets: [{herd: analytics, path: token}]\n"
	expectAccounts := func(want string) {
		t.Helper()
		list, err := v1.NewSecretServiceClient(c.api).List(c.Context(), &v1.ListSecretsRequest{Herd: "analytics"})
		if err != nil || strings.Join(list.Secrets[0].Accounts, " ") != want {
			t.Errorf("the secrets are %v, %v; want the accounts %q", list, err, want)
		}
	}
	c.mustApply(secret+"secret_limits: [{herd: analytics, path: token, accounts: [ci, bi]}]", withSecrets("secrets/analytics/token", "x"))
	expectAccounts("bi ci")
	c.mustApply(secret, overwrite, prune)
	expectAccounts("bi ci")
	c.mustApply("secret_limits: []", overwrite, prune)
	expectAccounts("")
}
