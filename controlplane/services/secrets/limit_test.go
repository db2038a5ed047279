package secrets_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

type limitedSecret struct {
	*inprocess.Cluster
	api v1.SecretServiceClient
}

func newLimitedSecret(t *testing.T) limitedSecret {
	c := inprocess.OneNode(t)
	s := limitedSecret{c, v1.NewSecretServiceClient(c.Operator())}
	s.put()
	return s
}

func (s limitedSecret) must(_ any, err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

func (s limitedSecret) put() {
	s.must(s.api.Put(s.Context(), &v1.PutSecretRequest{Herd: "analytics", Path: "db/pw", Value: []byte("hunter2")}))
}

func (s limitedSecret) limit(pipelines, accounts string) {
	s.must(s.api.Limit(s.Context(), &v1.LimitSecretRequest{Herd: "analytics", Path: "db/pw", Pipelines: strings.Fields(pipelines), Accounts: strings.Fields(accounts)}))
}

func (s limitedSecret) submit(caller inprocess.Credential, pipeline string, dryRun bool) error {
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Name = pipeline
	p.Slices[0].Secrets = []plan.Secret{{Path: "db/pw", Env: "PW", Pos: plan.Pos{File: "test.dsl", Line: 7, Col: 3}}}
	p.Blocks[0].Secrets = p.Slices[0].Secrets
	req := s.Request(p)
	req.DryRun = dryRun
	return inprocess.ErrOf(v1.NewRunServiceClient(s.DialAs(caller)).Submit(s.Context(), req))
}

func TestLimitDecidesWhoMaySubmit(t *testing.T) {
	s := newLimitedSecret(t)
	callers := map[string]inprocess.Credential{
		"ci": s.CreateAccount("ci", service.Runner), "bi": s.CreateAccount("bi", service.Runner), "key": {Key: s.CreateKey("analytics", "runner")},
	}
	expectAllowed := func(when, want string) {
		t.Helper()
		var allowed []string
		for _, caller := range []string{"ci", "bi", "key"} {
			for _, pipeline := range []string{"orders", "other"} {
				if err := s.submit(callers[caller], pipeline, true); err == nil {
					allowed = append(allowed, caller+"/"+pipeline)
				} else if !errors.Is(err, errs.Denied) || !strings.Contains(err.Error(), "test.dsl:7:3") || !strings.Contains(errs.HintOf(err), "secret limit") {
					t.Errorf("%s: got %v, want Denied with a place and a hint", when, err)
				}
			}
		}
		if got := strings.Join(allowed, " "); got != want {
			t.Errorf("%s: %q are allowed, want %q", when, got, want)
		}
	}
	const all = "ci/orders ci/other bi/orders bi/other key/orders key/other"
	expectAllowed("without a limit", all)
	backup := s.Snapshot()
	s.limit("orders", "")
	expectAllowed("with a pipeline", "ci/orders bi/orders key/orders")
	s.limit("", "ci")
	expectAllowed("with an account", "ci/orders ci/other")
	s.limit("orders", "ci bi")
	expectAllowed("with both", "ci/orders bi/orders")
	s.must(s.api.Delete(s.Context(), &v1.DeleteSecretRequest{Herd: "analytics", Path: "db/pw"}))
	s.put()
	expectAllowed("with a new value", "ci/orders bi/orders")
	s.Restore(backup)
	expectAllowed("after a restore", "ci/orders bi/orders")
	list, err := s.api.List(s.Context(), &v1.ListSecretsRequest{Herd: "analytics"})
	s.must(list, err)
	if got := fmt.Sprint(list.Secrets[0].Pipelines, list.Secrets[0].Accounts); got != "[orders] [bi ci]" {
		t.Errorf("the list shows %s", got)
	}
	s.limit("", "")
	expectAllowed("after the limit was removed", all)
	if _, err := s.api.Limit(s.Context(), &v1.LimitSecretRequest{Herd: "analytics", Path: "db/typo", Accounts: []string{"ci"}}); !errors.Is(err, errs.NotFound) {
		t.Errorf("limiting an unknown secret: got %v, want NotFound", err)
	}
}

func TestLimitAppliesToRunsThatWereSubmittedEarlier(t *testing.T) {
	s := newLimitedSecret(t)
	ci := s.CreateAccount("ci", service.Runner)
	s.must(nil, errors.Join(s.submit(ci, "orders", false), s.submit(s.AsOperator(), "orders", false)))
	s.limit("orders", "ci")
	outcomes := make(chan string, 2)
	agent := s.NewAgent(s.Nodes["n1"], inprocess.NewLiveSet())
	agent.Work = func(ctx context.Context, a *v1.SliceAssignment) inprocess.Exit {
		run, _ := v1.NewRunServiceClient(s.Operator()).Get(ctx, &v1.GetRunRequest{Id: a.Key.Run})
		grant, err := v1.NewAgentServiceClient(agent.API).SliceGrant(ctx, &v1.SliceGrantRequest{Key: a.Key})
		outcomes <- fmt.Sprintf("%s %q %t", run.GetOwner(), grant.GetSecrets()["db/pw"], errors.Is(err, errs.NotFound))
		return inprocess.Success(map[string]string{"out": "x\n"})
	}
	agent.Start()
	got := map[string]bool{<-outcomes: true, <-outcomes: true}
	if !got[`account:analytics/ci "hunter2" false`] || !got[`operator:alice "" true`] {
		t.Errorf("got %v, want the value only for the account's run", got)
	}
}

func TestLimitedSecretCannotSignNotifications(t *testing.T) {
	s := newLimitedSecret(t)
	s.limit("", "ci")
	s.must(v1.NewHerdServiceClient(s.Operator()).Egress(s.Context(), &v1.HerdEgressRequest{Herd: "analytics", Allow: []string{"127.0.0.1:9"}}))
	_, err := v1.NewNoticeServiceClient(s.Operator()).Put(s.Context(), &v1.PutNoticesRequest{Herd: "analytics", On: []string{"failed"}, Webhook: "http://127.0.0.1:9/", Secret: "db/pw"})
	if !errors.Is(err, errs.Denied) || !strings.Contains(err.Error(), "is limited") {
		t.Errorf("got %v, want Denied", err)
	}
}
