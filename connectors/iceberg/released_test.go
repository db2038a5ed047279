package iceberg

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// The release has followed one table, and has created and written another. They are in S3, where their locations
// stay the same.
func TestReleasedCopy(t *testing.T) {
	const bucket = "s3://lake/"
	var from, to *fixture
	connectortest.Stored{
		Name: "copy",
		Begin: func(t *testing.T, releaseDir string, capturing bool) string {
			s3 := servers.StartS3(t)
			s3.Bucket(t, "lake")
			connectortest.InstallConnector(t, "iceberg")
			t.Setenv("AWS_ACCESS_KEY_ID", s3.Key)
			t.Setenv("AWS_SECRET_ACCESS_KEY", s3.Secret)
			t.Setenv("AWS_ENDPOINT_URL", s3.Endpoint)
			t.Setenv("AWS_REGION", "us-east-1")
			open := func(name string) *fixture {
				f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://" + bucket + name, Auth: s3.Key + ":" + s3.Secret}}
				return f.writer("endpoint="+s3.Endpoint, "region=us-east-1")
			}
			from, to = open("from"), open("to")
			if saved := os.DirFS(filepath.Join(releaseDir, "server")); capturing {
				from.write(items + "; 1 a; 2 b")
			} else {
				for _, name := range must(fs.Glob(saved, "*/*/*")) {
					from.check(from.client.store.Write(t.Context(), bucket+name, sectionOf(must(fs.ReadFile(saved, name)))))
				}
			}
			return `@checkpoint(every=20ms)
Scenario: copy

@source("iceberg://s3://lake/from", follow=true, name=items, on_error=fail)

@sink("iceberg://s3://lake/to", mode=upsert, key=id, size=1, name=copy, on_error=fail)`
		},
		Captured: func(s *checkpoint.Stream) bool { return s.LastPublished("copy") > 0 },
		SaveServerState: func(t *testing.T, releaseDir string) {
			store := from.client.store
			for _, dir := range []string{"from/data/", "from/metadata/", "to/data/", "to/metadata/"} {
				saved := filepath.Join(releaseDir, "server", dir)
				from.check(os.MkdirAll(saved, 0o755))
				for _, e := range must(store.List(t.Context(), bucket+dir, "")) {
					from.check(os.WriteFile(filepath.Join(saved, e.Name), must(store.ReadFile(t.Context(), bucket+dir+e.Name)), 0o644))
				}
			}
		},
		Resume: func(t *testing.T, dir, dsl string) {
			to.writer("mode=upsert", "key=id").write(items + "; 1 other") // Reading the first rows again would undo this.
			from.write(items + "; 2 c; 3 d")
			r := connectortest.Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state")})
			r.Await("items", 4)
			r.Stop()
			to.want("1 other; 2 c; 3 d")
		},
	}.Test(t)
}
