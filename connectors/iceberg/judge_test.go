package iceberg

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// startJudge returns a function that calls a function of testdata/judge.py.
func startJudge(t *testing.T) func(call ...any) []string {
	testenv.Needs(t, "pyiceberg")
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skip("micromamba is required to install pyiceberg and SeaweedFS from conda-forge")
	}
	cmd := servers.PyIceberg(t, "testdata/judge.py")
	in, out := must(cmd.StdinPipe()), json.NewDecoder(must(cmd.StdoutPipe()))
	must(0, cmd.Start())
	t.Cleanup(func() {
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			t.Error(err)
		}
	})
	return func(call ...any) (result []string) {
		t.Helper()
		if err := errors.Join(json.NewEncoder(in).Encode(call), out.Decode(&result)); err != nil {
			t.Fatalf("pyiceberg: %v: %v", call, err)
		}
		return result
	}
}

func copyRows(t *testing.T, dir, source, sink string) {
	t.Helper()
	if _, err := connectortest.Run(t, dir, fmt.Sprintf("@source(%s, name=\"in\", on_error=fail)\n\n@sink(%s, name=\"out\", on_error=fail)\n", source, sink)); err != nil {
		t.Fatal(err)
	}
}

func TestReadWhatPyIcebergWrites(t *testing.T) {
	judge, dir := startJudge(t), t.TempDir()
	connectortest.InstallConnector(t, "iceberg")
	written := judge("write_evolved", dir)
	copyRows(t, dir, fmt.Sprintf(`"iceberg://%s"`, written[0]), `"file://now.parquet"`)
	judge("compare", written[0], dir+"/now.parquet")
	copyRows(t, dir, fmt.Sprintf(`"iceberg://%s", snapshot=%s`, written[0], written[1]), `"file://then.parquet"`)
	judge("compare", written[0], dir+"/then.parquet", written[1])

	f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://" + dir + "/n/t"}}
	_, err := f.splits()
	f.refused(err, "belongs to a catalog")
}

func TestPyIcebergReadsWhatWeWrite(t *testing.T) {
	judge, dir := startJudge(t), t.TempDir()
	connectortest.InstallConnector(t, "iceberg")
	judge("write_parquet", dir+"/first.parquet", 0, 100)
	judge("write_parquet", dir+"/second.parquet", 70, 50)
	judge("write_parquet", dir+"/all.parquet", 0, 120)
	for i, layout := range []string{
		`partition_by=[shop, price, day, clock, instant, blob, code, uid, flag]`,
		`partition_by=["bucket(3, price)", "truncate(2, shop)", "month(day)", "day(local)", "hour(instant)", "truncate(10, wide)"], format_version=3`,
	} {
		location := filepath.Join(dir, fmt.Sprint("t", i))
		copyRows(t, dir, `"file://first.parquet"`, fmt.Sprintf(`"iceberg://t%d", %s`, i, layout))
		copyRows(t, dir, `"file://second.parquet"`, fmt.Sprintf(`"iceberg://t%d", mode=upsert, key=[id, wide, uid]`, i))
		judge("compare", location, dir+"/all.parquet")
		judge("check_filters", location)
		replacing := (&fixture{T: t, sink: connector.Endpoint{URI: "iceberg://" + location}}).writer("mode=replace")
		copyRows(t, dir, fmt.Sprintf(`"iceberg://t%d"`, i), `"file://out.parquet"`)
		receipts := must(new(tables).Stage(t.Context(), replacing.sink, "run", []connector.Chunk{{Data: must(os.ReadFile(dir + "/out.parquet"))}}))
		replacing.check(replacing.commitStaged("run", receipts...))
		judge("compare", location, dir+"/all.parquet")
		judge("check_filters", location)
		copyRows(t, dir, `"file://second.parquet"`, fmt.Sprintf(`"iceberg://t%d", mode=upsert, key=[id, wide, uid]`, i))
		copyRows(t, dir, fmt.Sprintf(`"iceberg://t%d"`, i), `"file://out.parquet"`)
		judge("compare_files", dir+"/out.parquet", dir+"/all.parquet")

		// A later chunk supersedes rows of an earlier one: first by deletes in the same snapshot, then by a copy.
		copyRows(t, dir, `"file://second.parquet"`, `"file://later.parquet"`)
		upserting := newTable(t, "mode=upsert", "key=id,wide,uid", "partition_by=shop", fmt.Sprint("format_version=", 2+i))
		chunks := []connector.Chunk{{Data: must(os.ReadFile(dir + "/out.parquet"))}, {Data: must(os.ReadFile(dir + "/later.parquet"))}}
		for _, id := range []string{"first", "second"} {
			upserting.check(upserting.commitStaged(id, must(new(tables).Stage(t.Context(), upserting.sink, id, chunks))...))
			judge("compare", upserting.parentDir()+"/t", dir+"/all.parquet")
			upserting.set("write.merge.mode=copy-on-write")
		}

		// A compaction must fill in a member that was added within a list.
		f := (&fixture{T: t, sink: connector.Endpoint{URI: "iceberg://" + location}}).writer()
		f.edit(func(t *table, m object) {
			element := &t.fields()[indexOfName(t.fields(), "lines")].Type.fields[0].Type
			element.fields = append(element.fields, field{ID: 99, Name: "new", Type: dataType{kind: "int"}})
			m["schemas"], m["last-column-id"] = t.Schemas, 99
		})
		copyRows(t, dir, fmt.Sprintf(`"iceberg://t%d"`, i), `"file://out.parquet"`)
		var files []*liveFile
		f.check(f.load().eachFileOf(t.Context(), f.load().current(), func(file *liveFile) error {
			files = append(files, file)
			return nil
		}))
		f.check(f.client.rewrite(t.Context(), f.load(), [][]*liveFile{files}))
		f.write("id:long") // copies the manifests' bounds to a new list
		judge("compare", location, dir+"/out.parquet")
		judge("check_filters", location)
	}
}

// A stream follows one table, and gathers its checkpoints for another.
func TestStreams(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	connectortest.InstallConnector(t, "iceberg")
	from, to, dir, state := newTable(t), newTable(t), t.TempDir(), t.TempDir()
	from.write(items)
	dsl := fmt.Sprintf("@checkpoint(every=20ms)\nScenario: copy\n\n@source(%q, name=\"in\", follow=true, on_error=fail)\n\n@sink(%q, name=\"out\", from=\"in\", every=1h, on_error=fail)\n\n@sink(\"file://seen.jsonl\", from=\"in\")\n", from.sink.URI, to.sink.URI)
	run := connectortest.Start(t, dir, dsl, local.StreamOptions{State: state})
	for n := 1; n <= 3; n++ {
		from.write(fmt.Sprint(items, ";", n, " a"))
		run.Until("the row's checkpoint", func() bool {
			seen, err := os.ReadFile(dir + "/seen.jsonl")
			return err == nil && strings.Count(string(seen), "\n") == n
		})
		run.Until("the snapshot in the counts", func() bool { return run.Snapshot("in") == fmt.Sprint(from.load().current().ID) })
	}
	run.Stop()
	to.want("1 a; 2 a; 3 a")
	if n := len(to.load().Snapshots); n != 1 {
		t.Errorf("three checkpoints made %d snapshots, want 1", n)
	}
	from.writer("mode=replace").write(items + "; 4 b")
	t.Log(connectortest.Start(t, dir, dsl, local.StreamOptions{State: state}).AwaitFailure("operation overwrite"))
}

// The compiler lists both tables with one connector process.
func TestTwoTables(t *testing.T) {
	connectortest.InstallConnector(t, "iceberg")
	a, b := newTable(t), newTable(t)
	a.write(items + "; 1 a")
	b.write("id:long; 2")
	const dsl = "@source(%q, name=%q, on_error=fail)\n\n@sink(%q, from=%[2]q, name=\"from_%[2]s\", on_error=fail)\n\n"
	c := newTable(t)
	_, err := connectortest.Run(t, t.TempDir(), fmt.Sprintf(dsl, a.sink.URI, "a", c.sink.URI)+fmt.Sprintf(dsl, b.sink.URI, "b", a.sink.URI))
	a.check(err)
	a.want("1 a; 2 -")
	c.want("1 a")
}

func TestPathInS3(t *testing.T) {
	s3 := servers.StartS3(t)
	s3.Bucket(t, "lake")
	f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://s3://lake/t", Auth: s3.Key + ":" + s3.Secret}}
	f = f.writer("endpoint="+s3.Endpoint, "region=us-east-1")
	testConflicts(f)
	testAbandonedFiles(f)
	f.sink.URI += "2"
	testStaging(f.writer())
}

//test:covers internal/lake tools/servers/iceberg.go
func TestRESTCatalog(t *testing.T) {
	judge, server := startJudge(t), servers.StartIcebergCatalog(t)
	open := func(name, catalog string, options ...string) *fixture {
		f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://shop." + name, Auth: "test:test"}}
		return f.writer(append(options, "catalog="+catalog, "endpoint="+server.S3Endpoint, "region=us-east-1", "bucket=warehouse")...)
	}
	testExactlyOnce(open("once", server.URL, "partition_by=bucket(2, id)"))
	testLargeUpsert(open("large", server.URL))
	testStaging(open("staged", server.URL, "partition_by=name"))
	f := open("conflicts", server.URL)
	testConflicts(f)
	f.want(strings.Join(judge("append_in_catalog", server.URL, server.S3Endpoint, "shop.conflicts"), "; "))
	f.writer("mode=replace", "evolve=true").write(items + " more:int; 1 a 2")
	f.want("1 a 2")

	// The catalog applies a commit, and becomes unavailable before it responds.
	var failing, down atomic.Bool
	proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(server.URL)))
	proxy.ModifyResponse = func(r *http.Response) error {
		if failing.Load() && (down.Load() || r.Request.Method == http.MethodPost) {
			down.Store(true)
			r.StatusCode = http.StatusServiceUnavailable
		}
		return nil
	}
	front := httptest.NewServer(proxy)
	defer front.Close()
	f = open("outage", front.URL)
	f.write(items + "; 1 a")
	p := f.numbered(1, items+"; 2 b")
	unavailable := func(err error) {
		if err == nil || isPermanent(err) || !strings.Contains(err.Error(), "is unavailable") {
			t.Errorf("got the error %v, want a temporary one that names the catalog", err)
		}
	}
	failing.Store(true)
	unavailable(f.publish(p))
	failing.Store(false)
	f.check(f.publish(p))
	f.want("1 a; 2 b")
	server.Stop(t)
	unavailable(open("outage", server.URL).publish(p))
}
