package secrets_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// readSecret reads a secret of herd shop, as the leader does for a slice.
func readSecret(hs *inprocess.Hosts, c *inprocess.Cluster, path string) (string, error) {
	leader := c.Leader().Name
	h := hs.Get(leader)
	if h == nil {
		return "", fmt.Errorf("%s has not started", leader)
	}
	got, err := h.Secrets.Open(c.Context(), secrets.Read{Node: "n1", Herd: "shop", Paths: []string{path}})
	return string(got[path]), err
}

// backup takes a backup, retrying until the cluster allows it.
func backup(c *inprocess.Cluster) ([]byte, identity.Cluster) {
	c.T.Helper()
	var out bytes.Buffer
	c.Eventually("backed up", func() error {
		out.Reset()
		s, err := v1.NewClusterServiceClient(c.Operator()).Snapshot(c.Context(), &v1.SnapshotRequest{})
		if err != nil {
			return err
		}
		for {
			m, err := s.Recv()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			out.Write(m.GetData())
		}
	})
	v, err := barn.ReadBackup(bytes.NewReader(out.Bytes()))
	if err != nil {
		c.T.Fatal(err)
	}
	cl, _, err := identity.ReadCluster(v)
	if err != nil {
		c.T.Fatal(err)
	}
	if old := cl.Rotation.Old; old != "" {
		if what := identity.AuthoritiesSealed(v, old) + secrets.Sealed(v, old); what != "" {
			c.T.Errorf("the backup needs two recovery keys: %s is sealed with %s", what, old)
		}
	}
	return out.Bytes(), cl
}

// waitKeys waits until a node has exactly the given keys on its disk.
func waitKeys(c *inprocess.Cluster, n *inprocess.Node, ids ...string) {
	c.T.Helper()
	c.Eventually(n.Name+" has the right keys", func() error {
		ring, err := seal.LoadRing(n.KEKFile())
		if err != nil {
			return err
		}
		var gotIDs []string
		for _, k := range ring.Keys() {
			gotIDs = append(gotIDs, k.ID())
		}
		if strings.Join(gotIDs, " ") != strings.Join(ids, " ") {
			return fmt.Errorf("got keys %v, want %v", gotIDs, ids)
		}
		return nil
	})
}

// This test runs a complete key rotation on a cluster with one control node and one secret.
func TestRotateSecrets(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	hs := c.TrackHosts()
	n1 := c.Bootstrap()
	c.PutSecret("db/pw", "one")
	keyID := apiclient.NewRequestID()
	apiKey := func() string {
		t.Helper()
		k, err := v1.NewIdentityServiceClient(c.Operator()).CreateKey(c.Context(), &v1.CreateKeyRequest{RequestId: keyID, Herd: "shop", Role: "viewer"})
		if err != nil {
			t.Fatal(err)
		}
		return k.GetSecret()
	}
	before := apiKey()

	id := apiclient.NewRequestID()
	got, err := c.RotateSecrets(id)
	if err != nil {
		t.Fatal(err)
	}
	next, err := seal.RecoveryKEK(got.GetRecoveryKey())
	if err != nil || next.ID() != got.GetSealingKey() || got.GetRecoveryKey() == c.RecoveryKey {
		t.Fatalf("%v, %v", got, err)
	}
	if again, err := c.RotateSecrets(id); err != nil || again.GetRecoveryKey() != got.GetRecoveryKey() {
		t.Errorf("retry after a lost response = %v, %v; want the same recovery key", again, err)
	}
	if _, err := c.RotateSecrets(apiclient.NewRequestID()); !errors.Is(err, errs.Conflict) {
		t.Errorf("second rotation during the first: got %v, want Conflict", err)
	}
	if again := apiKey(); again != before {
		t.Error("retrying a request from before the rotation returned a different API key")
	}
	if _, cl := backup(c); cl.KEK != next.ID() {
		t.Errorf("the backup needs key %s, want the new key", cl.KEK)
	}
	waitKeys(c, n1, next.ID())
	st, err := v1.NewClusterServiceClient(c.Operator()).Status(c.Context(), &v1.ClusterStatusRequest{})
	if err != nil || st.GetSealingKey() != next.ID() || st.GetFormerSealingKey() != "" {
		t.Errorf("%v, %v", st, err)
	}
	n1.Stop(t)
	c.StartNode(n1)
	c.Eventually("read after a restart", func() error {
		if value, err := readSecret(hs, c, "db/pw"); err != nil || value != "one" {
			return fmt.Errorf("%q, %w", value, err)
		}
		return nil
	})
}

// SealedKeys must list every sealed key in the cluster record. A key that it omitted would stay sealed with the old
// key encryption key after a rotation.
func TestSealedKeysListsAll(t *testing.T) {
	var c identity.Cluster
	all := fillBoxes(reflect.ValueOf(&c).Elem())
	if listed := replica.SealedKeys(&c); len(listed) != all || all < 2 {
		t.Errorf("%d of %d sealed keys are listed", len(listed), all)
	}
}

// fillBoxes gives every Go slice in v one element, and returns the number of seal.Box values in v.
func fillBoxes(v reflect.Value) (boxes int) {
	switch v.Kind() {
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return fillBoxes(v.Index(0))
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[seal.Box]() {
			return 1
		}
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				boxes += fillBoxes(v.Field(i))
			}
		}
	}
	return boxes
}

// A rotation takes several Raft entries. The test runs repeated rotations, and stops the node one entry later each
// time. The node must resume the rotation when it restarts. A secret is written during each rotation.
func TestRotationSurvivesEveryStop(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	hs := c.TrackHosts()
	n1 := c.NewNode("n1", nil, "")
	n1.Config.TimeScale = 0.05 // the old key is kept for two seconds
	c.StartNode(n1)
	if _, err := c.SendBootstrap(n1, apiclient.NewRequestID()); err != nil {
		t.Fatal(err)
	}
	big := strings.Repeat("x", secrets.MaxValue)
	for i := range 8 { // resealing these secrets takes more than one Raft entry
		c.PutSecret(fmt.Sprintf("big/%d", i), big)
	}
	stops := 0
	for entry, more := 1, true; more; entry++ {
		got, err := c.RotateSecrets(apiclient.NewRequestID())
		if err != nil {
			t.Fatal(err)
		}
		latestValue := fmt.Sprint("written during rotation ", entry)
		c.PutSecret("db/pw", latestValue)
		if more = awaitEntry(hs, c, entry); more {
			stops++
			n1.Stop(t)
			c.StartNode(n1)
		}
		waitKeys(c, n1, got.GetSealingKey())
		for path, want := range map[string]string{"db/pw": latestValue, "big/0": big, "big/7": big} {
			if value, err := readSecret(hs, c, path); err != nil || value != want {
				t.Fatalf("stopped at entry %d: %s is %.40q, %v", entry, path, value, err)
			}
		}
	}
	if stops < 4 { // one entry for the CAs, two for the secrets, and one to finish
		t.Errorf("a rotation has %d entries, want at least 4", stops)
	}
}

// awaitEntry waits until the leader has written the nth Raft entry of the current rotation. It returns false if the
// rotation finishes with fewer entries.
func awaitEntry(hs *inprocess.Hosts, c *inprocess.Cluster, nth int) bool {
	c.T.Helper()
	reached := false
	c.Eventually("at an entry", func() error {
		b := hs.Get("n1").Barn
		v, err := b.View(c.Context(), barn.Stale)
		if err != nil {
			return err
		}
		cl, _, err := identity.ReadCluster(v)
		if err != nil {
			return err
		}
		entries := 0
		v.Range("/audit/", func(_ string, val barn.Value) bool {
			r, err := barn.ParseAudit(val.Data)
			if err != nil {
				c.T.Fatal(err)
			}
			switch r.Kind {
			case identity.CmdKEKRotate:
				entries = 0
			case identity.CmdKEKReseal, secrets.CmdReseal, identity.CmdKEKForget:
				entries++
			}
			return true
		})
		if reached = entries >= nth; reached || cl.Rotation.Old == "" {
			return nil
		}
		return fmt.Errorf("%d entries", entries)
	})
	return reached
}

// With three control nodes, an offline node prevents a rotation from starting. Once the rotation has started, it
// survives leader changes and nodes that leave and join.
func TestRotationWithThreeNodes(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	hs := c.TrackHosts()
	c.StartThreeVoters()
	c.PutSecret("db/pw", "one")
	first, _ := seal.RecoveryKEK(c.RecoveryKey)

	offline := c.Follower()
	offline.Stop(t)
	_, err := c.RotateSecrets(apiclient.NewRequestID())
	if !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), offline.Name) || !strings.Contains(errs.HintOf(err), "node remove "+offline.Name) {
		t.Fatalf("rotation with an offline control node: %v; %s", err, errs.HintOf(err))
	}
	if _, cl := backup(c); cl.KEK != first.ID() || cl.Rotation.Old != "" {
		t.Errorf("the rejected rotation changed the cluster: %+v", cl.Rotation)
	}
	c.StartNode(offline)
	var got *v1.RotateSecretsResponse
	c.Eventually("rotated", func() error {
		got, err = c.RotateSecrets("the same request each time")
		return err
	})
	if _, err := v1.NewClusterServiceClient(c.Operator()).TransferLeadership(c.Context(), &v1.TransferLeadershipRequest{}); err != nil {
		t.Fatal(err)
	}
	offline.Stop(t) // this node has the new key, but misses the end of the rotation
	n4 := c.Join("n4")
	for _, n := range c.Nodes {
		if n != offline {
			waitKeys(c, n, got.GetSealingKey()) // neither the old key nor the key of the rejected rotation remains
		}
	}
	c.StartNode(offline)
	waitKeys(c, offline, got.GetSealingKey())
	c.WaitVoters(4)
	if _, err := v1.NewClusterServiceClient(c.Operator()).TransferLeadership(c.Context(), &v1.TransferLeadershipRequest{Node: n4.Name}); err != nil {
		t.Fatal(err)
	}
	c.Eventually("read by the node that joined", func() error {
		if c.Leader() != n4 {
			return errors.New("another node is the leader")
		}
		if value, err := readSecret(hs, c, "db/pw"); err != nil || value != "one" {
			return fmt.Errorf("%q, %w", value, err)
		}
		return nil
	})

	// A removed control node's disk has the key that was current at its removal, and no later key.
	removed, err := v1.NewNodeServiceClient(c.Operator()).Remove(c.Context(), &v1.RemoveNodeRequest{Name: offline.Name})
	if err != nil || !removed.GetHasKeys() {
		t.Errorf("removing a control node = %v, %v; want HasKeys to be set", removed, err)
	}
	second, err := c.RotateSecrets(apiclient.NewRequestID())
	if err != nil {
		t.Fatal(err)
	}
	waitKeys(c, offline, got.GetSealingKey())
	if _, cl := backup(c); cl.KEK != second.GetSealingKey() {
		t.Errorf("the backup needs key %s, want the key of the second rotation", cl.KEK)
	}
}

// A backup taken before a rotation can be restored with the recovery key from that time. With any other key, the
// restore changes nothing.
func TestRestoreBackupFromBeforeRotation(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	hs := c.TrackHosts()
	n1 := c.NewNode("n1", nil, "")
	c.StartNode(n1)
	resp, err := c.SendBootstrap(n1, apiclient.NewRequestID())
	if err != nil {
		t.Fatal(err)
	}
	c.PutSecret("db/pw", "of the backup")
	old, _ := backup(c)
	got, err := c.RotateSecrets(apiclient.NewRequestID())
	if err != nil {
		t.Fatal(err)
	}
	// A small time scale shortens the wait for the old key to expire. It also leaves only a fraction of a second for
	// elections and handshakes, which is too short on a busy machine. The node is therefore restarted with the usual
	// scale before the next request.
	usual := n1.Config.TimeScale
	for _, scale := range []retry.Scale{0.05, usual} {
		n1.Stop(t)
		n1.Config.TimeScale = scale
		c.StartNode(n1)
		waitKeys(c, n1, got.GetSealingKey())
	}
	c.PutSecret("db/pw", "of today")
	restore := func(key string) error {
		s, err := v1.NewClusterServiceClient(c.Operator()).Restore(c.Context())
		if err != nil {
			return err
		}
		if err := s.Send(&v1.RestoreChunk{RequestId: apiclient.NewRequestID(), Data: old, RecoveryKey: key}); err != nil {
			return err
		}
		_, err = s.CloseAndRecv()
		return apiclient.FromStatus("restore", err)
	}
	for name, key := range map[string]string{"no key": "", "the present one": got.GetRecoveryKey()} {
		if err := restore(key); !errors.Is(err, errs.Denied) || !strings.Contains(errs.HintOf(err), "recovery key") {
			t.Errorf("%s: %v", name, err)
		}
		if value, err := readSecret(hs, c, "db/pw"); err != nil || value != "of today" {
			t.Errorf("%s: %q, %v", name, value, err)
		}
	}
	if err := restore(resp.GetRecoveryKey()); err != nil {
		t.Fatal(err)
	}
	c.Eventually("read", func() error {
		if value, err := readSecret(hs, c, "db/pw"); err != nil || value != "of the backup" {
			return fmt.Errorf("%q, %w", value, err)
		}
		return nil
	})
	if _, cl := backup(c); cl.KEK != got.GetSealingKey() {
		t.Errorf("a new backup needs key %s, want the rotated key", cl.KEK)
	}
}
