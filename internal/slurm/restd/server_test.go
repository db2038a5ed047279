package restd

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startServer(t *testing.T, jobs v1.JobServiceClient, certFile, keyFile string) (address string) {
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	l, err := Listen(t.Context(), "127.0.0.1:0", certFile, keyFile, log)
	must(t, err)
	done := make(chan error)
	go func() { done <- Serve(t.Context(), l, jobs, log) }()
	t.Cleanup(func() { must(t, <-done) })
	return l.Addr().String()
}

// portal is a client of a cluster with one simulated worker. A job named "fail" exits with status 3, element 0 of
// an array succeeds, and any other job runs until it is cancelled.
type portal struct {
	*inprocess.Cluster
	url, token, user string
}

// newPortals returns a client for each user. ada and bob are in the same herd.
func newPortals(t *testing.T) (ada, bob, eve portal) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNode(t)
	c.PutHerd("other", nil)
	w := c.Worker("w1", inprocess.NewLiveSet())
	w.Jobs, w.Capacity.MilliCpu = true, 4000
	w.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		if l, err := v1.NewJobServiceClient(w.API).Launch(ctx, &v1.LaunchJobRequest{Key: as.Key}); err == nil && l.Job.Spec.Name == "fail" {
			return inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 3}}
		} else if l.GetJob().GetIndexes() == "0" {
			return inprocess.Success(nil)
		}
		<-ctx.Done()
		return inprocess.Success(nil)
	}
	w.Start()
	c.WaitReady("w1")
	key, err := v1.NewIdentityServiceClient(c.Operator()).CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: "other", Role: "runner"})
	must(t, err)
	must(t, inprocess.ErrOf(v1.NewSiteServiceClient(c.Operator()).Put(c.Context(), &v1.PutSiteRequest{Site: &v1.Site{
		Users: []*v1.User{
			{Name: "ada", Uid: 2001, Gid: 100, Home: "/home/ada", Herds: []string{"analytics"}, Logins: []string{"account:analytics/ada"}},
			{Name: "bob", Uid: 2002, Gid: 100, Home: "/home/bob", Herds: []string{"analytics"}, Logins: []string{"account:analytics/bob"}},
			// eve's key covers only one of her herds.
			{Name: "eve", Uid: 2003, Gid: 100, Home: "/home/eve", Herds: []string{"analytics", "other"}, Logins: []string{"key:" + key.Key.Id}},
		},
		Mounts:     []*v1.Mount{{Name: "home", Path: "/home"}},
		Partitions: []*v1.Partition{{Name: "batch", Selector: "node=w1", IsDefault: true, MemoryPerCpu: 64 << 20, MilliCpu: 1000}},
	}})))
	url := "http://" + startServer(t, v1.NewJobServiceClient(c.DialAs(inprocess.Credential{})), "", "")
	return portal{c, url, c.CreateAccount("ada", service.Runner).Key, "ada"}, portal{c, url, c.CreateAccount("bob", service.Admin).Key, "bob"}, portal{c, url, key.Secret, ""}
}

// send sends a request of the form "METHOD PATH [BODY]".
func (p portal) send(line string) (status int, body string) {
	parts := append(strings.SplitN(line, " ", 3), "")
	req, err := http.NewRequestWithContext(p.Context(), parts[0], p.url+parts[1], strings.NewReader(parts[2]))
	must(p.T, err)
	req.Header.Set(tokenHeader, p.token)
	req.Header.Set(userHeader, p.user)
	resp, err := http.DefaultClient.Do(req)
	must(p.T, err)
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	must(p.T, err)
	return resp.StatusCode, string(data)
}

func (p portal) check(line string, status int, want string) error {
	if got, body := p.send(line); got != status || !strings.Contains(body, want) {
		return fmt.Errorf("%.100s: got %d %s, want %d %s", line, got, body, status, want)
	}
	return nil
}

func (p portal) expect(line string, status int, want string) {
	p.T.Helper()
	if err := p.check(line, status, want); err != nil {
		p.T.Error(err)
	}
}

func (p portal) await(line, want string) {
	p.T.Helper()
	p.Eventually(want, func() error { return p.check(line, 200, want) })
}

const submitLine = "POST /slurm/v0.0.42/job/submit "

// submitSamples submits job 1, which runs, job 2, which fails, and the held array 3.
func (p portal) submitSamples() {
	p.expect(submitLine+jobBody(`"time_limit": 5, "deadline": 4000000000`, "--contiguous"), 200, `"description":"Runink ignores --contiguous"`)
	p.expect(submitLine+jobBody(`"name": "fail"`, ""), 200, `"job_id":2`)
	p.expect(submitLine+jobBody(`"array": "1-4", "hold": true, "dependency": "afterok:1"`, ""), 200, `"job_id":3`)
	p.await("GET /slurm/v0.0.42/job/1", `"job_state":["RUNNING"]`)
	p.await("GET /slurm/v0.0.42/job/2", `"job_state":["FAILED"]`)
}

func TestRoutes(t *testing.T) {
	ada, _, _ := newPortals(t)
	ada.submitSamples()
	for _, c := range []struct {
		line   string
		status int
		want   string
	}{
		{"GET /slurm/v0.0.44/ping/", 200, `"responding":true`},
		{"GET /slurm/v0.0.39/ping", 404, "does not support GET /slurm/v0.0.39/ping"},
		{"POST /slurm/v0.0.42/job/1 {}", 404, "does not support POST"},
		{"GET /slurm/v0.0.42/jobs/?update_time=0", 200, `"dependency":"afterok:1(unfulfilled)"`},
		{"GET /slurm/v0.0.42/jobs?account=other", 200, `"jobs":[]`},
		{"GET /slurm/v0.0.42/jobs?user=bob", 400, "parameter user"},
		{"GET /slurm/v0.0.42/job/1", 200, `"time_limit":{"infinite":false,"number":5,"set":true}`},
		{"GET /slurm/v0.0.42/job/2", 200, `"time_limit":{"infinite":true`},
		{"GET /slurm/v0.0.42/job/99", 404, `"error_number":2017`},
		{"GET /slurmdb/v0.0.42/job/99", 200, `"jobs":[]`},
		{"GET /slurmdb/v0.0.42/job/2", 200, `"governor":"0","requested_frequency":{"max":{"infinite":false,"number":0,"set":true},"min":{"infinite":false,"number":0,"set":true}}},"exit_code":{"return_code":{"infinite":false,"number":3`},
		{"GET /slurmdb/v0.0.42/jobs?start_time=0&users=ada&state=FAILED&skip_steps=true", 200, `"steps":[]`},
		{"GET /slurmdb/v0.0.42/jobs?start_time=0&end_time=1000000000", 200, `"jobs":[]`},
		{"GET /slurmdb/v0.0.42/jobs?start_time=0&end_time=0", 200, `"name":"fail"`},
		{"GET /slurmdb/v0.0.38/jobs?end_time=0&cluster=all", 200, `"RUNNING"`},
		{"GET /slurmdb/v0.0.42/jobs?cluster=other", 400, "other clusters"},
		{"GET /slurmdb/v0.0.42/jobs?users=", 400, "parameter users"},
		{"GET /slurm/v0.0.42/node/w1", 200, `"state":["MIXED"]`},
		{"GET /slurm/v0.0.42/node/w2", 404, "w2"},
		{"GET /slurm/v0.0.42/partition/batch", 200, `"cpus":{"task_binding":0,"total":4}`},
		{"GET /slurm/v0.0.42/partition/gpu", 404, "gpu"},
		{submitLine + jobBody(`"partition": "gpu"`, ""), 400, "Invalid partition name"},
		{submitLine + jobBody(`"tasks": 0`, ""), 400, "job.tasks"},
		{submitLine + jobBody(`"flags": ["TEST_NOW_ONLY"]`, ""), 200, `"job_id":0`},
		{submitLine + jobBody(`"priority": 0`, "--test-only"), 200, "the job is held"},
		{submitLine + jobBody(`"priority": 7`, "--test-only"), 200, "ignores --priority"},
		{submitLine + jobBody(`"priority": 0, "hold": false`, ""), 400, "conflicts"},
		{submitLine + strings.Repeat(" ", maxBody+1), 413, "too large"},
		{"DELETE /slurm/v0.0.42/job/1.0", 400, "without a step"},
		{"DELETE /slurm/v0.0.42/job/1,2", 400, "one job"},
		{"DELETE /slurm/v0.0.42/job/3_", 400, "3_"},
		{"DELETE /slurm/v0.0.42/job/1?signal=WRONG", 400, "parameter signal"},
		{"DELETE /slurm/v0.0.42/job/1?signal=SIGUSR1&flags=BATCH_JOB", 200, ""},
		{"GET /slurm/v0.0.42/job/1", 200, `["RUNNING"]`},
		{"DELETE /slurm/v0.0.42/job/3_2", 200, ""},
		{"GET /slurm/v0.0.42/job/3_2", 200, `["CANCELLED"]`},
		{"GET /slurm/v0.0.42/job/3_1", 200, `["PENDING"]`},
		{"DELETE /slurm/v0.0.42/job/1", 200, ""},
	} {
		ada.expect(c.line, c.status, c.want)
	}
	ada.await("GET /slurmdb/v0.0.42/job/1", `"current":["CANCELLED"]`)
}

func TestRequestsActAsTheirToken(t *testing.T) {
	ada, bob, eve := newPortals(t)
	const list, cancel = "GET /slurm/v0.0.42/jobs", "DELETE /slurm/v0.0.42/job/1"
	ada.expect(submitLine+jobBody(`"hold": true`, ""), 200, "")
	bob.expect(list, 200, `"user_name":"ada"`)
	bob.expect(cancel, 403, "belongs to ada")
	eve.expect(list, 200, `"jobs":[]`)
	eve.expect("GET /slurmdb/v0.0.42/job/1", 200, `"jobs":[]`)
	eve.expect(cancel, 404, "")
	jwt := func(claims string) string {
		return "eyJhbGciOiJub25lIn0." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + "."
	}
	session, err := v1.NewLoginServiceClient(ada.Operator()).Open(ada.Context(), &v1.OpenSessionRequest{Client: "test"})
	must(t, err)
	for token, status := range map[string]int{
		"": 401, "wrong": 401, jwt(`{"sun": "ada"}`): 401,
		bob.token: 403, session.Token: 403, ada.CreateKey("analytics", "admin"): 403, ada.CreateKey("analytics", "viewer"): 403,
	} {
		for _, line := range []string{list, cancel, submitLine + jobBody("", "")} {
			portal{ada.Cluster, ada.url, token, "ada"}.expect(line, status, "")
		}
	}
	ada.token = jwt(`{"runink_token": "` + ada.token + `"}`)
	ada.expect(list, 200, `["PENDING"]`)
	portal{ada.Cluster, ada.url, session.Token, ""}.expect(cancel, 200, "")
}

func TestTLS(t *testing.T) {
	if _, err := Listen(t.Context(), ":0", "", "", nil); err == nil {
		t.Fatal("the server listens on all addresses without TLS")
	}
	certFile, keyFile := t.TempDir()+"/cert", t.TempDir()+"/key"
	renew := func() *tls.Dialer {
		cert, key := inprocess.SelfSignedPair(t, "localhost", time.Now().Add(30*time.Minute))
		must(t, cmp.Or(os.WriteFile(certFile, cert, 0o600), os.WriteFile(keyFile, key, 0o600)))
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(cert)
		return &tls.Dialer{Config: &tls.Config{RootCAs: roots, ServerName: "localhost"}}
	}
	first := renew()
	address := startServer(t, nil, certFile, keyFile)
	connect := func(d *tls.Dialer) {
		conn, err := d.DialContext(t.Context(), "tcp", address)
		must(t, err)
		conn.Close()
	}
	must(t, os.Remove(keyFile))
	connect(first)
	connect(renew())
}

// nodeCounter counts the nodes that the control plane sends.
type nodeCounter struct {
	v1.JobServiceClient
	nodes atomic.Int64
}

func (c *nodeCounter) ListPartitions(ctx context.Context, req *v1.ListPartitionsRequest, opts ...grpc.CallOption) (*v1.ListPartitionsResponse, error) {
	site, err := c.JobServiceClient.ListPartitions(ctx, req, opts...)
	for _, p := range site.GetPartitions() {
		c.nodes.Add(int64(len(p.Nodes)))
	}
	return site, err
}

func TestJobRoutesReadNoNodes(t *testing.T) {
	ada, _, _ := newPortals(t)
	counter := &nodeCounter{JobServiceClient: v1.NewJobServiceClient(ada.DialAs(inprocess.Credential{}))}
	ada.url = "http://" + startServer(t, counter, "", "")
	for _, line := range []string{submitLine + jobBody("", ""), "GET /slurm/v0.0.42/jobs", "GET /slurmdb/v0.0.42/job/1", "DELETE /slurm/v0.0.42/job/1"} {
		ada.expect(line, 200, `"user":"ada"`)
	}
	ada.expect("GET /slurm/v0.0.42/nodes", 200, "w1")
	if n := counter.nodes.Load(); n != 1 {
		t.Errorf("the node was read %d times, want once", n)
	}
}
