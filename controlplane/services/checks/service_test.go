package checks_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// planted holds the problems that each control node finds.
type planted struct{ byNode sync.Map }

type checker []service.Check

func (c checker) Checks() []service.Check { return c }

func (p *planted) install(h *service.Host) {
	h.Health.Add(checker{{Name: "planted", Scope: service.OnEachReplica, Run: func(context.Context, barn.View) ([]*v1.HealthProblem, error) {
		stored, _ := p.byNode.Load(h.Node)
		report, _ := stored.(*v1.HealthReport)
		return proto.CloneOf(report).GetProblems(), nil
	}}})
}

// plant returns the new problems, sorted, as "SEVERITY NODE COMMAND".
func (p *planted) plant(r *rand.Rand, nodes ...string) (want []string) {
	for _, node := range nodes {
		report := &v1.HealthReport{}
		for i := range 1 + r.IntN(3) {
			severity := []string{health.Critical, health.Warning}[r.IntN(2)]
			command := fmt.Sprint("runink repair ", r.Int())
			report.Problems = append(report.Problems, &v1.HealthProblem{Severity: severity, Node: node, Subject: fmt.Sprint(i), Reason: node, Command: command})
			want = append(want, severity+" "+node+" "+command)
		}
		p.byNode.Store(node, report)
	}
	slices.Sort(want)
	return want
}

func checkViews(c *inprocess.Cluster, n *inprocess.Node, browser *inprocess.Browser, want []string) {
	operator := c.Operator(n.Addr)
	gauges := v1.NewGaugeServiceClient(c.AsNode(n.NodeDir(), n.Addr))
	c.Eventually("the views to agree", func() error {
		views := map[string][]string{"doctor": nil, "metrics": nil, "web UI": nil}
		for _, f := range doctor.Cluster(c.Context(), operator) {
			if f.Name == "planted" {
				views["doctor"] = append(views["doctor"], strings.Replace(f.Result, doctor.Lacking, health.Critical, 1)+" "+f.Node+" "+f.Command)
			}
		}
		metrics, err := gauges.Read(c.Context(), &v1.ReadGaugesRequest{})
		for _, g := range metrics.GetGauges() {
			if l := g.Labels; g.Name == "problem" && l["check"] == "planted" {
				views["metrics"] = append(views["metrics"], l["severity"]+" "+l["affected"]+" "+l["next_step"])
			}
		}
		_, page := browser.Do(http.MethodGet, "/ui/health", nil)
		for _, m := range regexp.MustCompile(`planted \((\w+)\): </strong>(\w+).*?(runink repair \d+)`).FindAllStringSubmatch(page, -1) {
			views["web UI"] = append(views["web UI"], strings.Join(m[1:], " "))
		}
		for name, got := range views {
			if slices.Sort(got); !slices.Equal(got, want) {
				err = errors.Join(err, fmt.Errorf("%s of %s shows %q, want %q", name, n.Name, got, want))
			}
		}
		return err
	})
}

//test:covers cmd/runink/admin/doctor controlplane/apiserver/ui controlplane/services/gauges
func TestDoctorMetricsAndWebUIAgree(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	var problems planted
	c := inprocess.New(t)
	c.OnStart(problems.install)
	c.StartThreeVoters()
	for _, f := range doctor.Cluster(c.Context(), c.Operator()) {
		if f.Result == doctor.Lacking || f.Name == "backups" && f.Result != doctor.Warning {
			t.Errorf("a new cluster has the finding %+v", f)
		}
	}
	session, err := v1.NewLoginServiceClient(c.Operator()).Open(c.Context(), &v1.OpenSessionRequest{Client: "a test"})
	if err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(1, 2))
	var browser *inprocess.Browser
	for _, name := range c.Names() {
		browser = c.Browser(c.Nodes[name])
		browser.Login(session.GetToken(), "/ui/health")
		checkViews(c, c.Nodes[name], browser, problems.plant(r, c.Names()...))
	}

	c.PutHerd("analytics", nil)
	viewer := c.Browser(c.Nodes["n1"])
	if _, page := viewer.Login(c.CreateKey("analytics", "viewer"), "/ui/health"); !strings.Contains(page, "planted (") || strings.Contains(page, "runink repair") {
		t.Errorf("a viewer must see that a check fails, but no details:\n%s", page)
	}

	c.Nodes["n1"].Stop(t)
	c.Nodes["n2"].Stop(t)
	checkViews(c, c.Nodes["n3"], browser, problems.plant(r, "n3"))
}

//test:covers controlplane/services/notices
func TestProblemsAreNotified(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	var problems planted
	want := problems.plant(rand.New(rand.NewPCG(1, 2)), "n1")
	c := inprocess.New(t)
	c.OnStart(problems.install)
	c.Bootstrap()
	c.PutHerd("analytics", nil)
	received := make(chan map[string]string, 10)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var notice map[string]string
		if err := json.NewDecoder(r.Body).Decode(&notice); err != nil {
			t.Error(err)
		}
		received <- notice
	}))
	defer hook.Close()
	if _, err := v1.NewHerdServiceClient(c.Operator()).Egress(c.Context(), &v1.HerdEgressRequest{Herd: "analytics", Allow: []string{hook.Listener.Addr().String()}}); err != nil {
		t.Fatal(err)
	}
	subscribe := func(api *apiclient.Client) error {
		return inprocess.ErrOf(v1.NewNoticeServiceClient(api).Put(c.Context(), &v1.PutNoticesRequest{Herd: "analytics", On: []string{"cluster"}, Webhook: hook.URL}))
	}
	if err := subscribe(c.DialAs(c.CreateAccount("lead", service.Admin))); !errors.Is(err, errs.Denied) {
		t.Errorf("a herd's admin subscribes: got %v, want Denied", err)
	}
	if err := subscribe(c.Operator()); err != nil {
		t.Fatal(err)
	}
	notice := <-received
	for _, problem := range want {
		if command := strings.SplitN(problem, " ", 3)[2]; !strings.Contains(notice["next_step"], command) || !strings.Contains(notice["reason"], "planted: n1") {
			t.Errorf("%q is missing from %v", problem, notice)
		}
	}
}
