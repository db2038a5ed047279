package s3

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/tools/connectortest"
)

// With audience=, a connector asks its slice for a new token whenever it renews its credentials.
func TestClusterTokensAreRenewed(t *testing.T) {
	isolateEnv(t)
	connectortest.InstallConnector(t, "s3")
	cloud := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/":
			fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId>
				<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>
				</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, r.FormValue("WebIdentityToken"))
		case !strings.Contains(r.Header.Get("Authorization"), "=lake-2/"):
			http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
		}
	}))
	defer cloud.Close()
	dsl := `Feature: F

@source("file://rows.csv", on_error=fail)

@sink("s3://b/out.csv", name="out", region="x", endpoint="` + cloud.URL + `", credentials=web_identity, role_arn=r, audience=lake, on_error=fail)`
	dir := t.TempDir()
	writeRows(t, dir+"/rows.csv", 2, 8)
	compiled := connectortest.Compile(t, dir, dsl, "")
	if compiled.Diags.HasErrors() || compiled.Plans[0].Version < 5 {
		t.Fatalf("want a plan that release 0.4 refuses: %s", compiled.Diags.Render())
	}
	check := func(issue func(audience string) (string, error)) error {
		connectors := &connect.Connectors{Plan: compiled.Plans[0], Token: issue}
		sink := connectors.Plan.Find("out")
		return errors.Join(connectors.Check(t.Context(), sink, sink.URI), connectors.Close())
	}

	var issued atomic.Int64
	err := check(func(audience string) (string, error) { return fmt.Sprint(audience, "-", issued.Add(1)), nil })
	if err != nil || issued.Load() != 2 {
		t.Errorf("got %v after %d tokens, want success with the second", err, issued.Load())
	}
	err = check(func(string) (string, error) {
		return "", errs.E(errs.Denied, "", "no issuer").WithHint("set an address")
	})
	if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "no issuer") || errs.HintOf(err) != "set an address" {
		t.Errorf("got %v, want a permanent error with the cluster's reason and hint", err)
	}
}
