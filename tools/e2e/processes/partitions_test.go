//go:build cluster

package processes

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/servers"
)

// A cluster writes a table to S3, partitioned by year and day. The table is then read back with a filter, both by
// parallel slices in the cluster and by a local run.
//
//test:covers connectors/s3 pipeline/connect pipeline/format/partition.go pipeline/engine/files/partitionfilter.go
//test:covers pipeline/engine/files/multifileencoder.go internal/plan/partition.go
func TestPartitionedLake(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	store := servers.StartS3(t)
	store.Bucket(t, "lake")
	u := &warehouseUser{t: t, dir: t.TempDir(), c: threeNodes(ctx, t, 0)}
	lake := newRelay(t, strings.TrimPrefix(store.Endpoint, "http://"))
	close(lake.unblock)
	for k, v := range map[string]string{
		"AWS_ACCESS_KEY_ID": store.Key, "AWS_SECRET_ACCESS_KEY": store.Secret, "AWS_REGION": "us-east-1",
		"AWS_ENDPOINT_URL": "http://" + lake.address, "AWS_CA_BUNDLE": "", "AWS_EC2_METADATA_DISABLED": "true",
	} {
		t.Setenv(k, v)
	}
	u.mustRun("herd", "put", "sales")
	u.mustRun("secret", "put", "--herd", "sales", "--file", u.write("keys", store.Key+":"+store.Secret), "lake/keys")
	u.mustRun("herd", "egress", "allow", "sales", lake.address)
	u.write("sales.csv", "amount,year,day\n1,2023,2023-05-01\n2,2024,2024-05-01\n4,2024,2024-05-02\n8,2024,2024-05-02\n16,,\n")
	for _, format := range []string{"parquet", "avro", "arrow"} {
		u.mustRun("run", "--herd", "sales", "--wait", u.write("write.dsl", fmt.Sprintf(`@source("file://sales.csv")

@sink("s3://lake/%s/year={year}/day={day}/part.%[1]s", hive_partitioning=true) @secret("lake/keys", as="auth")

@dlq("file://bad.jsonl")
`, format)))
		read := fmt.Sprintf(`@nulls(sql)
Feature: Read

@source("s3://lake/%s/", format=%[1]s, hive_partitioning=true) @secret("lake/keys", as="auth") @parallel(2)

@step("filter", where="year == 2024 and day > '2024-05-01'")

@step("aggregate", key=[year, day], amount="sum(amount)")

@sink("file://out.jsonl")

@dlq("file://bad.jsonl")
`, format)
		const want = `{"year":2024,"day":"2024-05-02","amount":12}`
		id := strings.TrimSpace(u.mustRun("run", "--herd", "sales", u.write("read.dsl", read)))
		u.mustRun("watch", id)
		if got := u.mustRun("artifact", "get", id+"/out"); strings.TrimSpace(got) != want {
			t.Errorf("%s: cluster run output = %s, want %s", format, got, want)
		}
		if logs := u.mustRun("logs", id); !strings.Contains(logs, "skipped 2 of 4 files") {
			t.Errorf("%s: the cluster run did not skip 2 of 4 files:\n%s", format, logs)
		}
		local := strings.NewReplacer(` @secret("lake/keys", as="auth")`, "", `"file://out.jsonl"`, `"-"`).Replace(read)
		if got := u.mustRun("run", "--local", u.write("local.dsl", local)); !strings.Contains(got, want) {
			t.Errorf("%s: local run output = %s, want %s", format, got, want)
		}
	}
}
