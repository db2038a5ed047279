package pipelines_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// If a secret is missing, Submit fails with the position in the .dsl file and creates no run. If all secrets exist,
// only the slice's node receives their values, and each delivery is audited.
func TestRunSecrets(t *testing.T) {
	c := inprocess.OneNode(t)
	live := inprocess.NewLiveSet()
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	at := plan.Pos{File: "test.dsl", Line: 7, Col: 3}
	p.Slices[0].Secrets = []plan.Secret{
		{Path: "db/pw", Env: "DB_PW", Pos: at}, {Path: "db/pw", File: "db.pw", Pos: at}, {Path: "tls/key", File: "tls.key", Pos: at},
	}
	p.Blocks[0].Secrets = p.Slices[0].Secrets
	sec := v1.NewSecretServiceClient(c.Operator())
	put := func(path string, value []byte) {
		t.Helper()
		if _, err := sec.Put(c.Context(), &v1.PutSecretRequest{RequestId: apiclient.NewRequestID(), Herd: "analytics", Path: path, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	put("db/pw", []byte("hunter2"))
	for _, dry := range []bool{true, false} {
		req := c.Request(p)
		req.DryRun = dry
		_, err := c.Runs().Submit(c.Context(), req)
		if !errors.Is(err, errs.NotFound) || !strings.Contains(err.Error(), "test.dsl:7:3") || !strings.Contains(err.Error(), `herd analytics has no secret "tls/key"`) {
			t.Errorf("missing secret, with DryRun=%t: got %v, want NotFound with the position in the .dsl file", dry, err)
		}
		if h := errs.HintOf(err); !strings.Contains(h, "runink secret put --herd analytics tls/key") {
			t.Errorf("unexpected hint %q", h)
		}
	}
	if l, err := c.Runs().List(c.Context(), &v1.ListRunsRequest{}); err != nil || len(l.Runs) != 0 {
		t.Fatalf("runs exist after the rejection: %v, %v", l, err)
	}
	put("tls/key", make([]byte, 60<<10))
	put("db/pw", make([]byte, 5<<10))
	if _, err := c.Runs().Submit(c.Context(), c.Request(p)); !errors.Is(err, errs.Exhausted) || !strings.Contains(err.Error(), "test.dsl:7:3") {
		t.Errorf("secrets too large for a slice: got %v, want Exhausted with the position in the .dsl file", err)
	}
	put("tls/key", []byte{0, 0xff, 0x80}) // not valid UTF-8
	put("db/pw", []byte("hunter2"))

	a := c.NewAgent(c.Nodes["n1"], live)
	other := c.Worker("n2", live)
	type grant struct {
		resp       *v1.SliceGrantResponse
		err, other error
		assignment string
	}
	got := make(chan grant, 1)
	a.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		var g grant
		text, err := protojson.Marshal(as)
		g.assignment = string(text)
		req := &v1.SliceGrantRequest{Key: as.Key}
		if g.resp, g.err = v1.NewAgentServiceClient(a.API).SliceGrant(ctx, req); g.err == nil {
			g.err = err
		}
		_, g.other = v1.NewAgentServiceClient(other.API).SliceGrant(ctx, req)
		got <- g
		return inprocess.Success(map[string]string{"out": "x\n"})
	}
	a.Start()
	run := c.WaitSucceeded(c.Submit(p).Id)
	g := <-got
	if g.err != nil || string(g.resp.Secrets["db/pw"]) != "hunter2" || !bytes.Equal(g.resp.Secrets["tls/key"], []byte{0, 0xff, 0x80}) {
		t.Errorf("grant to the slice's node = %v, %v; want both secrets", g.resp, g.err)
	}
	if !errors.Is(g.other, errs.Denied) {
		t.Errorf("grant to another node: got %v, want Denied", g.other)
	}
	if strings.Contains(g.assignment, "hunter2") || !strings.Contains(g.assignment, "DB_PW") {
		t.Errorf("unexpected assignment: %s", g.assignment)
	}
	if entry := c.AuditDetail(t, "secrets.read"); entry["run"] != run.Id || entry["secrets"] != "db/pw@3 tls/key@2" || entry["slice"] != "s0" {
		t.Errorf("unexpected audit record for the delivery: %v", entry)
	}
	live.Check(t)
}

// A slice cannot renew its certificate, and a stream may run for years.
func TestSliceCertificateLastsAsLongAsItsCA(t *testing.T) {
	c := inprocess.OneNode(t)
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := pki.Request(key)
	if err != nil {
		t.Fatal(err)
	}
	a := c.NewAgent(c.Nodes["n1"], inprocess.NewLiveSet())
	a.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		grant, grantErr := v1.NewAgentServiceClient(a.API).SliceGrant(ctx, &v1.SliceGrantRequest{Key: as.Key, Csr: csr})
		chain, err := pki.ParseChain(append(grant.GetChain(), grant.GetCa()))
		if err != nil {
			t.Error(grantErr, err)
		} else if id, err := pki.Verify(chain, chain[1], x509.ExtKeyUsageClientAuth, chain[1].NotAfter); err != nil || id.Slice.Run != as.Key.Run {
			t.Errorf("at the CA's last moment: got %v, %v", id, err)
		}
		return inprocess.Success(map[string]string{"out": "x\n"})
	}
	a.Start()
	c.WaitSucceeded(c.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})).Id)
}

// Slices encrypt their dead letters. Only the herd's runners and admins can decrypt them, and each read is audited.
func TestOpenRejected(t *testing.T) {
	c := inprocess.OneNode(t)
	c.PutHerd("other", &v1.Resources{})
	live := inprocess.NewLiveSet()
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Blocks = append(p.Blocks, plan.Block{Name: "bad", Kind: plan.KindDLQ, URI: "file://bad.jsonl"})
	p.Edges = append(p.Edges, plan.Edge{ID: len(p.Edges), From: "in", Port: "rejected", To: "bad"})
	p.Slices[0].Blocks = append(p.Slices[0].Blocks, "bad")
	var plaintext []byte
	row := func(i int64) *deadletter.Row {
		return &deadletter.Row{Kind: "contract", Rule: "min", Field: "a", Step: "in", Source: "in", Offset: i, Original: bytes.Repeat([]byte("Ada Lovelace "), 40)}
	}
	const rows = 3000 // enough rows to need more than one response message
	for i := range int64(rows) {
		plaintext = row(i).Append(plaintext, nil)
	}
	a := c.NewAgent(c.Nodes["n1"], live)
	a.Work = func(_ context.Context, as *v1.SliceAssignment) inprocess.Exit {
		s, err := seal.NewRowSealer(as.SealKey, as.Herd, as.Key.Run)
		if err != nil {
			return inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 1, Kind: "invalid", Message: err.Error()}}
		}
		var sealed []byte
		for i := range int64(rows) {
			sealed = row(i).Append(sealed, s)
		}
		return inprocess.Success(map[string]string{"out": "x\n", "bad": string(sealed)})
	}
	a.Start()
	run := c.WaitSucceeded(c.Submit(p).Id)
	for _, o := range run.Outputs {
		text, err := c.Download(o.Parts[0].Digest)
		if err != nil || strings.Contains(text, "Ada Lovelace") {
			t.Errorf("stored output %s: got %d bytes, %v; want no dead letters in plain text", o.Block, len(text), err)
		}
	}
	open := func(api *apiclient.Client, block string) (string, error) {
		s, err := v1.NewArtifactServiceClient(api).OpenRejected(c.Context(), &v1.OpenRejectedRequest{Run: run.Id, Block: block})
		var b bytes.Buffer
		for err == nil {
			var m *v1.OpenRejectedResponse
			if m, err = s.Recv(); err == nil {
				b.Write(m.Data)
			}
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return b.String(), err
	}
	for _, tc := range []struct {
		herd, role string
		kind       error
	}{
		{"analytics", "runner", nil},
		{"analytics", "admin", nil},
		{"analytics", "viewer", errs.Denied},
		{"other", "admin", errs.NotFound},
	} {
		k, err := v1.NewIdentityServiceClient(c.Operator()).CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: tc.herd, Role: tc.role, Name: tc.role})
		if err != nil {
			t.Fatal(err)
		}
		got, err := open(c.Dial(apiclient.Config{APIKey: k.Secret}, pki.ClientOptions{}), "bad")
		switch {
		case tc.kind == nil && (err != nil || got != string(plaintext)):
			t.Errorf("role %s in herd %s: got %d bytes, want %d: %v", tc.role, tc.herd, len(got), len(plaintext), err)
		case tc.kind != nil && (!errors.Is(err, tc.kind) || got != ""):
			t.Errorf("role %s in herd %s: got %d bytes and %v, want no data and a rejection", tc.role, tc.herd, len(got), err)
		}
	}
	if d := c.AuditDetail(t, "secrets.open_rejected"); d["run"] != run.Id || d["block"] != "bad" || d["herd"] != "analytics" {
		t.Errorf("unexpected audit record for the read: %v", d)
	}
	for block, kind := range map[string]error{"out": errs.Invalid, "none": errs.NotFound} {
		if got, err := open(c.Operator(), block); !errors.Is(err, kind) || got != "" {
			t.Errorf("%s: %q, %v", block, got, err)
		}
	}
}
