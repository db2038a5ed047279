package apiserver

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/seal"
)

// hosts are the running replicas of a testCluster, by node.
type hosts struct {
	mu  sync.Mutex
	all map[string]*service.Host
}

// hosts must be called before nodes start.
func (c *testCluster) hosts() *hosts {
	hs := &hosts{all: map[string]*service.Host{}}
	c.onStart(func(h *service.Host) {
		hs.mu.Lock()
		hs.all[h.Node] = h
		hs.mu.Unlock()
	})
	return hs
}

// secret reads a secret of herd shop as the leader does for a slice.
func (hs *hosts) secret(c *testCluster, path string) (string, error) {
	leader := c.leader().name
	hs.mu.Lock()
	h := hs.all[leader]
	hs.mu.Unlock()
	if h == nil {
		return "", fmt.Errorf("%s has not begun", leader)
	}
	got, err := h.Secrets.Open(c.ctx(), secrets.Read{Node: "n1", Herd: "shop", Paths: []string{path}})
	return string(got[path]), err
}

func (c *testCluster) putSecret(path, value string) {
	c.t.Helper()
	op := c.operator()
	if _, err := v1.NewHerdServiceClient(op).Put(c.ctx(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "shop"}}); err != nil {
		c.t.Fatal(err)
	}
	if _, err := v1.NewSecretServiceClient(op).Put(c.ctx(), &v1.PutSecretRequest{Herd: "shop", Path: path, Value: []byte(value)}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) rotateSecrets(requestID string) (*v1.RotateSecretsResponse, error) {
	return v1.NewClusterServiceClient(c.operator()).RotateSecrets(c.ctx(), &v1.RotateSecretsRequest{RequestId: requestID})
}

// backup makes one as soon as that is allowed.
func (c *testCluster) backup() ([]byte, identity.Cluster) {
	c.t.Helper()
	var out bytes.Buffer
	c.eventually("backed up", func() error {
		out.Reset()
		s, err := v1.NewClusterServiceClient(c.operator()).Snapshot(c.ctx(), &v1.SnapshotRequest{})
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
		c.t.Fatal(err)
	}
	cl, _, err := identity.ReadCluster(v)
	if err != nil {
		c.t.Fatal(err)
	}
	if old := cl.Rotation.Old; old != "" {
		if what := identity.AuthoritiesSealed(v, old) + secrets.Sealed(v, old); what != "" {
			c.t.Errorf("the backup needs two recovery keys: %s is sealed with %s", what, old)
		}
	}
	return out.Bytes(), cl
}

// holds waits until a node has exactly these keys on its disk.
func (c *testCluster) holds(n *testNode, ids ...string) {
	c.t.Helper()
	c.eventually(n.name+" has the right keys", func() error {
		ring, err := seal.LoadRing(n.kek())
		if err != nil {
			return err
		}
		var has []string
		for _, k := range ring.Keys() {
			has = append(has, k.ID())
		}
		if strings.Join(has, " ") != strings.Join(ids, " ") {
			return fmt.Errorf("it has %v, not %v", has, ids)
		}
		return nil
	})
}

// One control node, one secret: the whole way of a rotation.
func TestRotateSecrets(t *testing.T) {
	c := newTestCluster(t)
	hs := c.hosts()
	n1 := c.bootstrap()
	c.putSecret("db/pw", "one")
	keyID := apiclient.NewRequestID()
	apiKey := func() string {
		t.Helper()
		k, err := v1.NewIdentityServiceClient(c.operator()).CreateKey(c.ctx(), &v1.CreateKeyRequest{RequestId: keyID, Herd: "shop", Role: "viewer"})
		if err != nil {
			t.Fatal(err)
		}
		return k.GetSecret()
	}
	before := apiKey()

	id := apiclient.NewRequestID()
	got, err := c.rotateSecrets(id)
	if err != nil {
		t.Fatal(err)
	}
	next, err := seal.RecoveryKEK(got.GetRecoveryKey())
	if err != nil || next.ID() != got.GetSealingKey() || got.GetRecoveryKey() == c.recovery {
		t.Fatalf("%v, %v", got, err)
	}
	if again, err := c.rotateSecrets(id); err != nil || again.GetRecoveryKey() != got.GetRecoveryKey() {
		t.Errorf("the answer that was lost: %v, %v", again, err)
	}
	if _, err := c.rotateSecrets(apiclient.NewRequestID()); !errors.Is(err, errs.Conflict) {
		t.Errorf("a second rotation during the first: %v", err)
	}
	if again := apiKey(); again != before {
		t.Error("a client that lost the answer of before the rotation gets another API key")
	}
	if _, cl := c.backup(); cl.KEK != next.ID() {
		t.Errorf("the backup needs key %s", cl.KEK)
	}
	c.holds(n1, next.ID())
	st, err := v1.NewClusterServiceClient(c.operator()).Status(c.ctx(), &v1.ClusterStatusRequest{})
	if err != nil || st.GetSealingKey() != next.ID() || st.GetFormerSealingKey() != "" {
		t.Errorf("%v, %v", st, err)
	}
	n1.stop(t)
	c.start(n1)
	c.eventually("read after a restart", func() error {
		if value, err := hs.secret(c, "db/pw"); err != nil || value != "one" {
			return fmt.Errorf("%q, %w", value, err)
		}
		return nil
	})
}

// A key of the record that sealedKeys does not list would stay sealed with the old key.
func TestSealedKeysListsAll(t *testing.T) {
	var c identity.Cluster
	all := fillBoxes(reflect.ValueOf(&c).Elem())
	if listed := replica.SealedKeys(&c); len(listed) != all || all < 2 {
		t.Errorf("%d of %d sealed keys are listed", len(listed), all)
	}
}

// fillBoxes gives every slice one element, and returns how many boxes there are.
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

// The node stops at every entry of a rotation in turn, and goes on when it starts again. Meanwhile a secret is written.
func TestRotationSurvivesEveryStop(t *testing.T) {
	c := newTestCluster(t)
	hs := c.hosts()
	n1 := c.node("n1", nil, "")
	n1.cfg.TimeScale = 0.05 // the former key is kept for two seconds
	c.start(n1)
	if _, err := c.found(n1, apiclient.NewRequestID()); err != nil {
		t.Fatal(err)
	}
	big := strings.Repeat("x", secrets.MaxValue)
	for i := range 8 { // which take more than one entry
		c.putSecret(fmt.Sprintf("big/%d", i), big)
	}
	stops := 0
	for entry, more := 1, true; more; entry++ {
		got, err := c.rotateSecrets(apiclient.NewRequestID())
		if err != nil {
			t.Fatal(err)
		}
		now := fmt.Sprint("written during rotation ", entry)
		c.putSecret("db/pw", now)
		if more = hs.awaitEntry(c, entry); more {
			stops++
			n1.stop(t)
			c.start(n1)
		}
		c.holds(n1, got.GetSealingKey())
		for path, want := range map[string]string{"db/pw": now, "big/0": big, "big/7": big} {
			if value, err := hs.secret(c, path); err != nil || value != want {
				t.Fatalf("stopped at entry %d: %s is %.40q, %v", entry, path, value, err)
			}
		}
	}
	if stops < 4 { // authorities, two of secrets, the end
		t.Errorf("a rotation has only %d entries", stops)
	}
}

// awaitEntry waits for the nth entry that the leader makes to finish the present rotation. It returns false if the
// rotation ends with fewer.
func (hs *hosts) awaitEntry(c *testCluster, nth int) bool {
	c.t.Helper()
	reached := false
	c.eventually("at an entry", func() error {
		hs.mu.Lock()
		b := hs.all["n1"].Barn
		hs.mu.Unlock()
		v, err := b.View(c.ctx(), barn.Stale)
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
				c.t.Fatal(err)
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

// Three control nodes: one that is away stops a rotation before it begins; leaders change and nodes come and go after
// that.
func TestRotationOfThree(t *testing.T) {
	c := newTestCluster(t)
	hs := c.hosts()
	c.three()
	c.putSecret("db/pw", "one")
	first, _ := seal.RecoveryKEK(c.recovery)

	away := c.follower()
	away.stop(t)
	_, err := c.rotateSecrets(apiclient.NewRequestID())
	if !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), away.name) || !strings.Contains(errs.HintOf(err), "node remove "+away.name) {
		t.Fatalf("a control node is away: %v; %s", err, errs.HintOf(err))
	}
	if _, cl := c.backup(); cl.KEK != first.ID() || cl.Rotation.Old != "" {
		t.Errorf("the refused rotation changed the cluster: %+v", cl.Rotation)
	}
	c.start(away)
	var got *v1.RotateSecretsResponse
	c.eventually("rotated", func() error {
		got, err = c.rotateSecrets("the same request each time")
		return err
	})
	if _, err := v1.NewClusterServiceClient(c.operator()).TransferLeadership(c.ctx(), &v1.TransferLeadershipRequest{}); err != nil {
		t.Fatal(err)
	}
	away.stop(t) // it has the new key, and misses the end
	n4 := c.join("n4")
	for _, n := range c.nodes {
		if n != away {
			c.holds(n, got.GetSealingKey()) // neither the former key nor that of the refused rotation
		}
	}
	c.start(away)
	c.holds(away, got.GetSealingKey())
	c.waitVoters(4)
	if _, err := v1.NewClusterServiceClient(c.operator()).TransferLeadership(c.ctx(), &v1.TransferLeadershipRequest{Node: n4.name}); err != nil {
		t.Fatal(err)
	}
	c.eventually("read by the node that joined", func() error {
		if c.leader() != n4 {
			return errors.New("another leads")
		}
		if value, err := hs.secret(c, "db/pw"); err != nil || value != "one" {
			return fmt.Errorf("%q, %w", value, err)
		}
		return nil
	})

	// The disk of a removed control node knows the key of its time, and none of later.
	gone, err := v1.NewNodeServiceClient(c.operator()).Remove(c.ctx(), &v1.RemoveNodeRequest{Name: away.name})
	if err != nil || !gone.GetHasKeys() {
		t.Errorf("removing a control node: %v, %v", gone, err)
	}
	second, err := c.rotateSecrets(apiclient.NewRequestID())
	if err != nil {
		t.Fatal(err)
	}
	c.holds(away, got.GetSealingKey())
	if _, cl := c.backup(); cl.KEK != second.GetSealingKey() {
		t.Errorf("the backup needs key %s", cl.KEK)
	}
}

// A backup of before a rotation comes back with the recovery key of its time, and else changes nothing.
func TestRestoreOfBeforeARotation(t *testing.T) {
	c := newTestCluster(t)
	hs := c.hosts()
	n1 := c.node("n1", nil, "")
	c.start(n1)
	resp, err := c.found(n1, apiclient.NewRequestID())
	if err != nil {
		t.Fatal(err)
	}
	c.putSecret("db/pw", "of the backup")
	old, _ := c.backup()
	got, err := c.rotateSecrets(apiclient.NewRequestID())
	if err != nil {
		t.Fatal(err)
	}
	// A small time scale shortens the wait for the former key's end. It also leaves elections and handshakes a fraction of a
	// second, which a busy machine does not keep, so no request is made under it.
	usual := n1.cfg.TimeScale
	for _, scale := range []float64{0.05, usual} {
		n1.stop(t)
		n1.cfg.TimeScale = scale
		c.start(n1)
		c.holds(n1, got.GetSealingKey())
	}
	c.putSecret("db/pw", "of today")
	restore := func(key string) error {
		s, err := v1.NewClusterServiceClient(c.operator()).Restore(c.ctx())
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
		if value, err := hs.secret(c, "db/pw"); err != nil || value != "of today" {
			t.Errorf("%s: %q, %v", name, value, err)
		}
	}
	if err := restore(resp.GetRecoveryKey()); err != nil {
		t.Fatal(err)
	}
	c.eventually("read", func() error {
		if value, err := hs.secret(c, "db/pw"); err != nil || value != "of the backup" {
			return fmt.Errorf("%q, %w", value, err)
		}
		return nil
	})
	if _, cl := c.backup(); cl.KEK != got.GetSealingKey() {
		t.Errorf("a new backup needs key %s", cl.KEK)
	}
}

// A replica of the first release would not know what the entries mean.
func TestNoRotationInStateVersionOne(t *testing.T) {
	c := newTestCluster(t)
	n1 := c.node("n1", nil, "")
	n1.cfg.StateVersion = 1
	c.start(n1)
	if _, err := c.found(n1, apiclient.NewRequestID()); err != nil {
		t.Fatal(err)
	}
	before, err := seal.LoadRing(n1.kek())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.rotateSecrets(apiclient.NewRequestID()); !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "state version 2") {
		t.Errorf("%v", err)
	}
	c.holds(n1, before.Keys()[0].ID())
}
