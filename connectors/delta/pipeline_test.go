package delta

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// newShops returns a table with the IDs 3–999 and 2000–4998 in shop a, 5000 and 5002 in shop b, and 6000 in no shop.
func newShops(t *testing.T) *fixture {
	connectortest.InstallConnector(t, "delta")
	f, deleted := newFixture(t), roaring.BitmapOf(0, 1, 2, 4999)
	deleted.AddRange(1000, 2000)
	f.commit(1, f.data("a", 0, 5000, f.storedVector(deleted)), f.data("b", 5000, 5003, inlineVector(1)), f.data("", 6000, 6001, "null"))
	return f
}

func checkShops(f *fixture) {
	const all = 3999
	for _, f.tasks = range []int64{0, 6} {
		f.want(sqlStep("SELECT count(*) AS n FROM t"), "n 3999", all)
		f.want(sqlStep("SELECT shop, min(id) AS a, max(id) AS b FROM t GROUP BY shop ORDER BY a"), "shop,a,b a,3,4998 b,5000,5002 ,6000,6000", all)
		f.want(sqlStep("SELECT * FROM t LIMIT 2"), "id,name,shop 3,n3,a 4,n4,a", -1)
		f.want(sqlStep("SELECT name FROM t WHERE id BETWEEN 999 AND 2000"), "name n999 n2000", all-3)
		f.want(sqlStep("SELECT id FROM t WHERE shop = 'b'"), "id 5000 5002", 2)
		f.want(sqlStep("SELECT id FROM t WHERE shop IS NULL"), "id 6000", 1)
		f.want(sqlStep("SELECT count(*) AS n FROM t WHERE id < 0"), "n 0", 0)
		f.want(sqlStep("SELECT x.name FROM t x JOIN t y ON x.id = y.id + 1000 WHERE y.shop = 'b'"), "name n6000", -1)
		f.want(`@step("filter", where="id > 5001", on_error=fail)`, "id,name,shop 5002,n5002,b 6000,n6000,", 3)
		f.want("@step(\"derive\", id=\"id + 7000\")\n\n@step(\"filter\", where=\"id == 7003\")", "id,name,shop 7003,n3,a", all)
		f.want("@step(\"sort\", by=[id])\n\n@step(\"derive\", r=\"1 % (id - 2500)\")\n\n"+`@step("aggregate", key=[], n="count(r)")`, "n 3998", all)
		letter := string(must(os.ReadFile(filepath.Join(f.dir, "rejected.jsonl"))))
		if want := `{\"id\":2500,\"name\":\"n2500\",\"shop\":\"a\"}`; !strings.Contains(letter, want) {
			f.Errorf("dead letter = %s, want %s", letter, want)
		}
	}
}

func TestDeletedRowsAndPruning(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	checkShops(newShops(t))
}

func TestEmptyTable(t *testing.T) {
	connectortest.InstallConnector(t, "delta")
	f := newFixture(t)
	for _, f.tasks = range []int64{0, 2} {
		f.want("", "id,name,shop", 0)
	}
}

func TestChangesAfterCompiling(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for want, change := range map[string]func(*fixture){
		`"name" was renamed or dropped`: func(f *fixture) { f.commit(2, metadataAction("title", "")) },
		"probably by VACUUM: open":      func(f *fixture) { check(t, os.Remove(f.path("shop=wrong/6000.parquet"))) },
		"probably by VACUUM: stat":      func(f *fixture) { check(t, os.Remove(f.path(vectorFile))) },
		"but the table's metadata says": func(f *fixture) { f.data("", 6000, 6100, "null") },
		"wrong size or checksum":        func(f *fixture) { f.write(vectorFile, make([]byte, 9000)) },
	} {
		f := newShops(t)
		_, _, err := f.run("", func() { change(f) })
		wantError(t, err, want)
	}
}

func TestS3(t *testing.T) {
	server, ctx := servers.StartS3(t), t.Context()
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "",
		"AWS_ACCESS_KEY_ID": server.Key, "AWS_SECRET_ACCESS_KEY": server.Secret, "AWS_SESSION_TOKEN": "",
	} {
		t.Setenv(name, value)
	}
	e := connector.Endpoint{URI: "delta://s3://lake/t", Options: map[string]string{"endpoint": server.Endpoint}, Auth: server.Key + ":" + server.Secret}
	must(must(s3client.New(ctx, must(s3client.ParseServer(ctx, e.Options, "lake")), e.Auth)).CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new("lake")}))
	f, store := newShops(t), lake.NewStore(e.Options, e.Auth)
	for _, name := range must(fs.Glob(os.DirFS(f.dir), "t/*/*")) {
		check(t, store.Create(ctx, "s3://lake/"+name, must(store.Open(ctx, filepath.Join(f.dir, name)))))
	}
	if err := store.Create(ctx, "s3://lake/t/"+vectorFile, io.NewSectionReader(strings.NewReader("x"), 0, 1)); !errors.Is(err, fs.ErrExist) {
		t.Errorf("creating an object twice: error = %v", err)
	}
	f.source = fmt.Sprintf("%q, endpoint=%q", e.URI, server.Endpoint)
	checkShops(f)
	connectortest.Egress(t, &source{}, e)
	check(t, store.Remove(ctx, "s3://lake/t/shop=wrong/6000.parquet"))
	_, _, err := f.run("")
	wantError(t, err, "probably by VACUUM")
}
