//go:build cluster

package processes

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/testcluster/namespaces"
)

// startSTS starts a mock that exchanges the tokens of a subject for the store's keys, which then expire in two seconds.
// It returns its address, which is also the audience.
func (l *eventLake) startSTS(ctx context.Context, subject string) string {
	verifier := newTokenVerifier(l.t, l.c.Nodes[0].Address.String())
	l.mustRun("cluster", "address", verifier.issuer, "--cert", verifier.certificate, "--key", verifier.key)
	sts := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Authorization", "Bearer "+r.FormValue("WebIdentityToken"))
		if err := verifier.verify(ctx, r, subject); err != nil {
			http.Error(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>"+err.Error()+"</Message></Error></ErrorResponse>", http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId>
			<SecretAccessKey>%s</SecretAccessKey><SessionToken></SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, l.store.Key, l.store.Secret, time.Now().Add(2*time.Second).UTC().Format(time.RFC3339))
	}))
	l.must(sts.Listener.Close())
	var err error
	sts.Listener, err = net.Listen("tcp", namespaces.Operator+":0")
	l.must(err)
	sts.Start()
	l.t.Cleanup(sts.Close)
	address := sts.Listener.Addr().String()
	l.mustRun("herd", "egress", "allow", "sales", address)
	return address
}

// Connectors reach a lake with the cluster's identity alone, and a table of the cluster is copied to Iceberg.
//
//test:covers internal/s3client pipeline/connect sdk/connector controlplane/services/slicetokens connectors/iceberg
func TestLakeFromACluster(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	l := newEventLake(ctx, t)
	sts := l.startSTS(ctx, "herd/sales/pipeline/identity/connectors")
	l.c.CLI.Env = append(l.c.CLI.Env, "AWS_WEB_IDENTITY_TOKEN_FILE="+l.write("token", localToken))
	access := fmt.Sprintf(`endpoint=%q, credentials=web_identity, credentials_url="http://%s", allow_http=true, role_arn=r, audience=%[2]q, on_error=fail)`, l.endpoint, sts)
	file := l.write("identity.dsl", `@affinity(label="worker=true")
Feature: Identity

@source("s3://lake/events/*.csv.gz", name="events", `+access+`

@sink("s3://lake/copy/events.parquet", name="out", `+access+`

@sink("table://events", from="events", name="table", on_error=fail)
`)
	run := l.awaitEnd(ctx, strings.TrimSpace(l.mustRun("run", file, "--herd", "sales", "--task-size", "64Ki")), "succeeded")
	l.checkRows("copy")
	if stageNamed(run, "start the large files of out").GetDone() == 0 {
		t.Errorf("want tasks that upload:\n%s", l.describeRun(run.Id))
	}

	l.onlyWorkersConnect.Store(false)
	for range 2 { // The second copy replaces the rows of the first.
		l.mustRun("sql", "FROM events", "--herd", "sales", "--out", "iceberg://s3://lake/iceberg/events",
			"--out-key", "mode=replace", "--out-key", "secret=store", "--out-key", "endpoint="+l.endpoint)
	}
	l.c.CLI.Env = []string{"AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL=" + l.endpoint, "AWS_ACCESS_KEY_ID=" + l.store.Key, "AWS_SECRET_ACCESS_KEY=" + l.store.Secret}
	l.mustRun("sql", "FROM read('iceberg://s3://lake/iceberg/events')", "--out", "s3://lake/from-iceberg/events.parquet")
	l.checkRows("from-iceberg")
}
