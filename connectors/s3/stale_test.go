package s3

import (
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestStaleFilesOfRuns(t *testing.T) {
	isolateEnv(t)
	server := servers.StartS3(t)
	connectortest.InstallConnector(t, "s3")
	t.Setenv("AWS_ACCESS_KEY_ID", server.Key)
	t.Setenv("AWS_SECRET_ACCESS_KEY", server.Secret)
	for name, file := range map[string]string{"named": "rows.csv", "numbered": "{#}.csv"} {
		t.Run(name, func(t *testing.T) {
			b := newBucket(t, server, name)
			keys := map[string]string{} // by value
			values := func() (values []string) {
				files, err := b.read(t.Context(), "out/")
				if err != nil {
					t.Fatal(err)
				}
				for key := range files {
					value := path.Base(path.Dir(key))
					keys[value], values = key, append(values, value)
				}
				return values
			}
			sink := `@sink("s3://` + name + `/out/{k}/` + file + `", endpoint="` + server.Endpoint + `", on_error=fail)`
			connectortest.StaleFiles(t, sink, values, func(value string) { b.put(t, map[string]string{keys[value]: "k,n\nIT,1\n"}) })
		})
	}
}

// publishValues publishes a file for each value, without staging it.
func (b *bucket) publishValues(t *testing.T, id string, values ...string) error {
	e := b.endpoint("out/{k}.csv", true)
	e.FileOwner = "owner"
	var entries [][2]string
	for _, v := range values {
		entries = append(entries, [2]string{b.name + "/out/" + v + ".csv", id})
	}
	return b.Publish(t.Context(), e, connector.Publication{ID: id, Parts: []connector.Part{connectortest.Archive(t, entries...)}})
}

func (b *bucket) wantValues(t *testing.T, published error, want string) {
	t.Helper()
	if published != nil {
		t.Fatal(published)
	}
	files, err := b.read(t.Context(), "out/")
	got := strings.NewReplacer("out/", "", ".csv", "").Replace(strings.Join(slices.Sorted(maps.Keys(files)), " "))
	if err != nil || got != want {
		t.Errorf("there are files of %q, %v; want %q", got, err, want)
	}
}

func TestStaleFilesAfterFailures(t *testing.T) {
	isolateEnv(t)
	server := servers.StartS3(t)
	type rule func(*http.Request) bool
	var denies atomic.Pointer[rule]
	deny := func(r rule) { denies.Store(&r) }
	open := func(name string) *bucket {
		deny(nil)
		return behindProxy(t, server, name, func(w http.ResponseWriter, r *http.Request) bool {
			if isDenied := *denies.Load(); isDenied == nil || !isDenied(r) {
				return false
			}
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			return true
		})
	}
	isRead := func(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }
	t.Run("a late retry", func(t *testing.T) {
		b := open("late")
		b.wantValues(t, b.publishValues(t, "1", "a", "b"), "a b")
		b.wantValues(t, b.publishValues(t, "2", "a", "c"), "a c")
		b.wantValues(t, b.publishValues(t, "1", "a", "b"), "a c")
		if lists, err := b.read(t.Context(), "out/.*"); err == nil {
			t.Errorf("the list is beside the data: %q", lists)
		}
	})
	t.Run("an interrupted publication spares a later one", func(t *testing.T) {
		b := open("interrupted")
		deny(func(r *http.Request) bool { return r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, ".csv") })
		wantPermanent(t, b.publishValues(t, "1", "a"), "AccessDenied")
		deny(nil)
		b.wantValues(t, b.publishValues(t, "2", "b"), "b")
		b.wantValues(t, b.publishValues(t, "1", "a"), "a b")
		b.wantValues(t, b.publishValues(t, "3", "c"), "c")
	})
	t.Run("no permission to delete", func(t *testing.T) {
		b := open("delete")
		deny(func(r *http.Request) bool { return r.Method == http.MethodDelete })
		b.wantValues(t, b.publishValues(t, "1", "a"), "a")
		b.wantValues(t, b.publishValues(t, "2", "a", "b"), "a b")
		wantPermanent(t, b.publishValues(t, "3", "c"), "access denied")
		deny(nil)
		b.wantValues(t, b.publishValues(t, "4", "d"), "d")
	})
	t.Run("no permission to read", func(t *testing.T) {
		b := open("read")
		b.wantValues(t, b.publishValues(t, "1", "a"), "a")
		deny(isRead)
		wantPermanent(t, b.publishValues(t, "2", "b"), "access denied")
		deny(nil)
		b.wantValues(t, nil, "a")
		b.wantValues(t, b.publishValues(t, "3", "c"), "c")
	})
	t.Run("no permission to list", func(t *testing.T) {
		b := open("list")
		deny(func(r *http.Request) bool {
			_, err := os.Stat(server.File(r.URL.Path))
			return isRead(r) && (err != nil || r.URL.Query().Has("list-type"))
		})
		first, second := b.publishValues(t, "1", "a"), b.publishValues(t, "2", "b")
		deny(nil)
		b.wantValues(t, first, "b")
		b.wantValues(t, second, "b")
	})
}
