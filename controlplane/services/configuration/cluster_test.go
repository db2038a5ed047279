package configuration_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/configfile"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/configuration"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// cluster is a control node with the herd analytics, to which tests apply files.
type cluster struct {
	*inprocess.Cluster
	t    *testing.T
	api  *apiclient.Client
	host *service.Host
}

func start(t *testing.T, workers ...string) *cluster {
	return bootstrap(t, inprocess.New(t), workers...)
}

func bootstrap(t *testing.T, empty *inprocess.Cluster, workers ...string) *cluster {
	c := &cluster{Cluster: empty, t: t}
	hosts := c.TrackHosts()
	c.Bootstrap()
	c.PutHerd("analytics", nil)
	for _, name := range workers {
		c.JoinWorker(name)
	}
	c.api, c.host = c.Operator(), hosts.WaitLeader(c.Cluster)
	return c
}

// export returns the file with all sections, or with those that --only or --without selects.
func (c *cluster) export(args ...string) string {
	c.t.Helper()
	sections := slices.DeleteFunc(configuration.Names(configuration.Sections()), func(name string) bool {
		return len(args) > 0 && slices.Contains(args, name) == (args[0] == "--without")
	})
	config, err := v1.NewConfigurationServiceClient(c.api).Export(c.Context(), &v1.ExportConfigurationRequest{Sections: sections})
	if err != nil {
		c.t.Fatal(err)
	}
	data, err := configfile.Marshal(config, sections...)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(data)
}

type option func(*cluster, *configfile.File, *v1.ApplyConfigurationRequest)

func prune(_ *cluster, f *configfile.File, req *v1.ApplyConfigurationRequest) { req.Prune = f.Sections }

func dryRun(_ *cluster, _ *configfile.File, req *v1.ApplyConfigurationRequest) { req.DryRun = true }

// overwrite gives the file the revisions of a fresh export.
func overwrite(c *cluster, _ *configfile.File, req *v1.ApplyConfigurationRequest) {
	current, err := v1.NewConfigurationServiceClient(c.api).Export(c.Context(), &v1.ExportConfigurationRequest{})
	if err != nil {
		c.t.Fatal(err)
	}
	req.Configuration.Revisions = current.Revisions
}

func withSecrets(namesAndValues ...string) option {
	return func(_ *cluster, _ *configfile.File, req *v1.ApplyConfigurationRequest) {
		req.MissingSecrets = map[string][]byte{}
		for pair := range slices.Chunk(namesAndValues, 2) {
			req.MissingSecrets[pair[0]] = []byte(pair[1])
		}
	}
}

func (c *cluster) apply(text string, options ...option) (*v1.ApplyConfigurationResponse, error) {
	f, err := configfile.Parse("test.yaml", []byte(text))
	if err != nil {
		return nil, err
	}
	req := &v1.ApplyConfigurationRequest{Configuration: f.Configuration, Source: "test.yaml"}
	for _, o := range options {
		o(c, f, req)
	}
	resp, err := v1.NewConfigurationServiceClient(c.api).Apply(c.Context(), req)
	return resp, f.Locate(err)
}

func (c *cluster) mustApply(text string, options ...option) *v1.ApplyConfigurationResponse {
	c.t.Helper()
	resp, err := c.apply(text, options...)
	if err != nil {
		c.t.Fatalf("%v\nin:\n%.20000s", err, text)
	}
	return resp
}

// mustReject checks that an apply fails with the given kind and text, and writes nothing.
func (c *cluster) mustReject(kind errs.Kind, want, text string, options ...option) {
	c.t.Helper()
	var err error
	c.mustNotWrite(func() { _, err = c.apply(text, options...) })
	if errs.KindOf(err) != kind || !strings.Contains(fmt.Sprint(err), want) {
		c.t.Fatalf("got %v (%v), want %q (%v)", err, errs.KindOf(err), want, kind)
	}
}

// state returns the values and revisions of the keys with a prefix, except those that the leader writes by itself.
func (c *cluster) state(prefix string) map[string]string {
	v, err := c.host.Barn.View(c.Context(), barn.Stale)
	if err != nil {
		c.t.Fatal(err)
	}
	all := map[string]string{}
	v.Range(prefix, func(key string, value barn.Value) bool {
		isAudit := strings.HasPrefix(key, "/audit/")
		isBackground := key == "/backups" || strings.HasPrefix(key, "/utilization/") ||
			strings.HasPrefix(key, "/notices/") && !strings.HasPrefix(key, "/notices/herd")
		if !isBackground && (!isAudit || strings.Contains(string(value.Data), `"principal":"operator:`)) {
			all[key] = fmt.Sprintf("%d %s", value.Rev, value.Data)
		}
		return true
	})
	return all
}

func (c *cluster) mustNotWrite(fn func()) {
	c.t.Helper()
	before := c.state("")
	fn()
	if after := c.state(""); !maps.Equal(before, after) {
		c.t.Fatalf("the state has changed:\n%.8000s", cmp.Diff(before, after))
	}
}

func requireEqual(t *testing.T, what, want, got string) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("%s\ndiffers (-want +got):\n%s", what, diff)
	}
}
