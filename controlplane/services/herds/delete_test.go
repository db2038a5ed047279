package herds_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// populateHerd gives herd analytics a finished run and a herd key, and returns the digest of the run's output.
func populateHerd(c *inprocess.Cluster) string {
	c.T.Helper()
	c.StartOutputWorker()
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Schemas["row"].Fields[0].PII, p.Schemas["row"].Fields[0].Mask = "email", "tokenize"
	run := c.WaitSucceeded(c.Submit(p).Id)
	if !slices.Contains(keysMentioning(c, "analytics"), "/herdkey/analytics") {
		c.T.Fatal("the herd has no key")
	}
	return run.Outputs[0].Parts[0].Digest
}

// keysMentioning lists the Barn keys whose key or value contains name, excluding the audit log.
func keysMentioning(c *inprocess.Cluster, name string) (keys []string) {
	c.T.Helper()
	state, err := barn.ReadBackup(bytes.NewReader(c.Snapshot()))
	if err != nil {
		c.T.Fatal(err)
	}
	state.Range("/", func(key string, v barn.Value) bool {
		if !strings.HasPrefix(key, "/audit/") && !strings.HasPrefix(key, "/readlog/") && strings.Contains(key+string(v.Data), name) {
			keys = append(keys, key)
		}
		return true
	})
	return keys
}

func deleteHerd(c *inprocess.Cluster, runs bool) error {
	return inprocess.ErrOf(v1.NewHerdServiceClient(c.Operator()).Delete(c.Context(), &v1.DeleteHerdRequest{Name: "analytics", Runs: runs}))
}

func expectNothingInherited(c *inprocess.Cluster, output string) {
	c.T.Helper()
	// Two kinds of key are expected to remain: the last version number of a deleted secret, without its value, and
	// the accounting records, which only operators can see.
	mayRemain := func(key string) bool {
		return strings.HasPrefix(key, "/secrets/") || strings.HasPrefix(key, "/job/slice/") || strings.HasPrefix(key, "/job/former-slices/")
	}
	if left := slices.DeleteFunc(keysMentioning(c, "analytics"), mayRemain); len(left) > 0 {
		c.T.Errorf("the deleted herd left keys behind: %v", left)
	}
	c.PutHerd("analytics", nil)
	admin := c.DialAs(inprocess.Credential{Key: c.CreateKey("analytics", "admin")})
	if err := inprocess.FirstRecvError(v1.NewArtifactServiceClient(admin).Download(c.Context(), &v1.DownloadBlobRequest{Digest: output})); !errors.Is(err, errs.NotFound) {
		c.T.Errorf("download of the old herd's output: got %v, want NotFound", err)
	}
	events, err := v1.NewEventServiceClient(admin).Watch(c.Context(), &v1.WatchEventsRequest{Last: 100})
	if err != nil {
		c.T.Fatal(err)
	}
	got, err := events.Recv()
	if err != nil || len(got.Events) != 2 {
		c.T.Errorf("want the events of the new herd and its key, got %v, %v", got, err)
	}
}

func TestRecreatedHerdInheritsNothing(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	list := "sha256:" + strings.Repeat("1", 64) // the blob that a source's position references
	c := inprocess.New(t)
	c.Leases = inprocess.ShortLeases
	c.WithCommands(func(reg *barn.Registry) {
		reg.Handle("test.put", 1, barn.JSONHandler(func(tx *barn.Tx, _ barn.Meta, key string) (any, error) {
			tx.Put(key, []byte(`{"digest":"`+list+`"}`))
			if strings.HasPrefix(key, model.PositionPrefix) {
				artifacts.Ref(tx, list, lifecycle.PositionOwner(key))
			}
			return nil, nil
		}))
	})
	hs := c.TrackHosts()
	c.Bootstrap()
	c.PutHerd("analytics", nil)
	output := populateHerd(c)
	for _, table := range []string{model.PositionPrefix, model.RowCountPrefix, "/llm/cache/answer/"} {
		if err := hs.WaitLeader(c).Propose(c.Context(), "test.put", table+"analytics/x", "", nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{"a", "b"} {
		if _, err := v1.NewSecretServiceClient(c.Operator()).Put(c.Context(), &v1.PutSecretRequest{Herd: "analytics", Path: path, Value: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	before := keysMentioning(c, "analytics")
	if err := deleteHerd(c, false); !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "secret a belongs to it; secret b belongs to it; it has 1 run") {
		t.Errorf("deleting a herd that is in use: got %v, want Conflict with a list of its secrets and runs", err)
	}
	if err := deleteHerd(c, true); !errors.Is(err, errs.Conflict) || slices.ContainsFunc(before, func(key string) bool { return !slices.Contains(keysMentioning(c, "analytics"), key) }) {
		t.Errorf("a rejected deletion removed keys: %v", err)
	}
	for _, path := range []string{"a", "b"} {
		if _, err := v1.NewSecretServiceClient(c.Operator()).Delete(c.Context(), &v1.DeleteSecretRequest{Herd: "analytics", Path: path}); err != nil {
			t.Fatal(err)
		}
	}
	if err := deleteHerd(c, true); err != nil {
		t.Fatal(err)
	}
	expectNothingInherited(c, output)
	v, err := hs.WaitLeader(c).Barn.View(c.Context(), barn.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	if left := artifacts.Referrers(v, list); len(left) > 0 {
		t.Errorf("the blob of the herd's source position is still referenced by %q", left)
	}
}

func TestHerdDeletedByOlderRelease(t *testing.T) {
	c := inprocess.OneNodeAtVersion(t, 2)
	output := populateHerd(c)
	if err := deleteHerd(c, false); err != nil || !slices.Contains(keysMentioning(c, "analytics"), "/herdkey/analytics") {
		t.Fatalf("at state version 2, deleting a herd must succeed and leave the herd key, as the older release does: %v", err)
	}
	c.UpgradeTo(barn.StateVersion)
	_, err := v1.NewHerdServiceClient(c.Operator()).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "analytics"}})
	if !errors.Is(err, errs.Conflict) || !strings.Contains(errs.HintOf(err), "runink herd delete analytics --runs") {
		t.Errorf("recreating a herd whose old runs still exist: got %v, want Conflict with a hint to delete them", err)
	}
	if err := deleteHerd(c, true); err != nil {
		t.Fatal(err)
	}
	expectNothingInherited(c, output)
}
