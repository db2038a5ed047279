//go:build cluster

package processes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// A run reads many objects from S3, and writes one partition for each of them to S3, within the memory that it gets by default.
// RUNINK_FILES sets their number. The default needs several pages of a listing, is divided into tasks, and makes the
// sink sort its rows.
//
//test:covers connectors/s3 sdk/connector pipeline/connect pipeline/engine/files pipeline/tasks
func TestManyFilesInS3(t *testing.T) {
	files, err := strconv.Atoi(cmp.Or(os.Getenv("RUNINK_FILES"), "2500"))
	if err != nil {
		t.Fatal("RUNINK_FILES:", err)
	}
	program, err := Build(t.Context(), "", false)
	if err != nil {
		t.Fatal(err)
	}
	store := servers.StartS3On(t, namespaces.Operator, "--keep-alive")
	store.Bucket(t, "lake")
	c := testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: program, Nodes: 1, Workers: 2, Disk: namespaces.InDir, Jobs: true})
	u, secret := &warehouseUser{t: t, c: c, dir: t.TempDir()}, store.Key+":"+store.Secret
	c.CLI.Env = []string{"AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true", "RUNINK_SECRET_STORE=" + secret}

	// All objects have the same two rows. Their directories add the columns batch and id.
	u.write("rows.csv", "n\n1\n2\n")
	u.mustRun("run", "--local", u.write("rows.dsl", "@source(\"file://rows.csv\", on_error=fail)\n\n@sink(\"file://rows.parquet\", name=out, on_error=fail)\n"))
	object, err := os.ReadFile(filepath.Join(u.dir, "rows.parquet"))
	for i := 0; i < files && err == nil; i++ {
		name := store.File(fmt.Sprintf("s3://lake/warehouse/events/batch=%d/id=%d/part-00000-5f0c1c9e-7a41-4c0b-9a55-3d1f6f2b8e07.parquet", i/500, i))
		err = errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, object, 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
	rowsOf := func(i int) string { return fmt.Sprintf("n,batch,id\n1,%d,%d\n2,%[1]d,%[2]d\n", i/500, i) }
	u.mustRun("herd", "put", "sales")
	u.mustRun("secret", "put", "--herd", "sales", "--file", u.write("keys", secret), "store")
	u.mustRun("herd", "egress", "allow", "sales", strings.TrimPrefix(store.Endpoint, "http://"))
	u.mustRun("node", "label", "n2", "single=true")

	for _, mode := range []struct{ name, header string }{{"single", "@affinity(label=\"single=true\")\nFeature: Copy\n\n"}, {"distributed", ""}} {
		t.Run(mode.name, func(t *testing.T) {
			u.t = t
			access := `endpoint="` + store.Endpoint + `", on_error=fail) @secret("store", as="auth")`
			file := u.write("copy.dsl", mode.header+`@source("s3://lake/warehouse/events/", name="events", format=parquet, hive_partitioning=true, `+access+"\n\n"+
				`@sink("s3://lake/`+mode.name+`/{batch}/id={id}/rows.csv", name="out", `+access+"\n")
			u.mustRun("build", file, "--out", file+".bundle")
			stop := watchSliceMemory(t.Context())
			id := strings.TrimSpace(u.mustRun("run", file+".bundle", "--herd", "sales"))
			_, watchErr := c.Run(t.Context(), "watch", id)
			peak, run := stop(), &v1.Run{}
			if err := errors.Join(watchErr, protojson.Unmarshal([]byte(u.mustRun("ps", id, "-o", "json")), run)); err != nil {
				t.Fatalf("%v\n%s", err, u.describeRun(id))
			}
			t.Logf("%d files took %v; the largest slice used %d of %d MiB", files, run.Ended.AsTime().Sub(run.Submitted.AsTime()).Round(time.Second), peak>>20, run.GetScaling().GetMemory()>>20)
			// The nodes may not enforce memory limits.
			if limit := run.GetScaling().GetMemory(); peak == 0 || peak > limit {
				t.Errorf("peak memory = %d MiB, want at most %d MiB", peak>>20, limit>>20)
			}
			if distributed := len(run.GetScaling().GetSlices()) > 1; distributed != (mode.header == "") || run.Counts["events"].GetIn() != int64(2*files) {
				t.Errorf("want a %s run that reads %d rows:\n%s", mode.name, 2*files, u.describeRun(id))
			}
			for i := range files {
				if got, err := os.ReadFile(store.File(fmt.Sprintf("s3://lake/%s/%d/id=%d/rows.csv", mode.name, i/500, i))); err != nil || string(got) != rowsOf(i) {
					t.Fatalf("partition %d = %q, %v; want %q", i, got, err, rowsOf(i))
				}
			}
			objects := 0
			err := filepath.WalkDir(store.File("s3://lake/"+mode.name), func(_ string, d fs.DirEntry, err error) error {
				if err == nil && !d.IsDir() {
					objects++
				}
				return err
			})
			if err != nil || objects != files {
				t.Errorf("the sink wrote %d objects, %v; want %d", objects, err, files)
			}
		})
	}
}

// watchSliceMemory samples the memory of this process's slices. stop returns the most that any slice and its
// connectors have used together, in bytes. It leaves out the page cache, which the kernel can reclaim.
func watchSliceMemory(ctx context.Context) (stop func() int64) {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan int64, 1)
	go func() {
		var peak int64
		for {
			bySlice := map[string]int64{}
			addSliceMemory(bySlice, strconv.Itoa(os.Getpid()))
			for _, bytes := range bySlice {
				peak = max(peak, bytes)
			}
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				result <- peak
				return
			}
		}
	}()
	return func() int64 { cancel(); return <-result }
}

// sliceStatus matches the status of a process in a nested PID namespace.
var sliceStatus = regexp.MustCompile(`(?s)\nNSpid:\t\d+\t.*\nRssAnon:\s+(\d+) kB`)

// addSliceMemory adds the memory of a process and its descendants, by PID namespace. A file that cannot be read
// belongs to a process that has exited.
func addSliceMemory(bySlice map[string]int64, pid string) {
	status, statusErr := os.ReadFile("/proc/" + pid + "/status")
	namespace, linkErr := os.Readlink("/proc/" + pid + "/ns/pid")
	threads, threadsErr := os.ReadDir("/proc/" + pid + "/task")
	if errors.Join(statusErr, linkErr, threadsErr) != nil {
		return
	}
	if found := sliceStatus.FindSubmatch(status); found != nil {
		if kiB, err := strconv.ParseInt(string(found[1]), 10, 64); err == nil {
			bySlice[namespace] += kiB << 10
		}
	}
	for _, thread := range threads {
		if children, err := os.ReadFile("/proc/" + pid + "/task/" + thread.Name() + "/children"); err == nil {
			for child := range strings.FieldsSeq(string(children)) {
				addSliceMemory(bySlice, child)
			}
		}
	}
}
