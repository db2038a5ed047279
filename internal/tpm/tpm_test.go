package tpm_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/tpm"
	"github.com/runink/runink/internal/tpm/evidence"
	"github.com/runink/runink/tools/tpmtest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSeal(t *testing.T) {
	m, key := &tpmtest.Machine{Dir: t.TempDir()}, bytes.Repeat([]byte("key!"), 16)
	tpmtest.New(t, m.Dir)
	sealed, err := m.Boot(t, "image").Seal(key)
	must(t, err)
	expect := func(what string, m *tpmtest.Machine, want error) {
		t.Helper()
		if got, err := m.Boot(t, "next image").Unseal(sealed); !errors.Is(err, want) || bytes.Equal(got, key) != (want == nil) {
			t.Errorf("%s: %q, %v; want %v", what, got, err, want)
		}
	}
	expect("another machine", &tpmtest.Machine{Dir: t.TempDir(), Certificate: m.Certificate}, tpm.Moved)
	m.Insecure = true
	expect("Secure Boot off", m, tpm.Firmware)
	m.Insecure = false
	for range 5 { // swtpm locks out after three wrong passwords
		expect("after a power cut", m, nil)
	}
	m.Certificate = nil
	expect("other keys", m, tpm.Firmware)
	m.Clear(t)
	expect("cleared", m, tpm.Cleared)
	m.BIOS = true
	if _, err := m.Boot(t).Seal(key); !errors.Is(err, errs.Invalid) {
		t.Errorf("a seal to an empty register: %v", err)
	}
}

func prover(t testing.TB, m *tpmtest.Machine, programs ...string) *evidence.Prover {
	p, err := evidence.NewProver(m.Boot(t, programs...))
	must(t, err)
	return p
}

func answer(t testing.TB, p *evidence.Prover) *v1.AttestRequest {
	secret, challenge, err := evidence.Challenge(p.Request)
	must(t, err)
	a, err := p.Answer(challenge, "key")
	if err != nil || !bytes.Equal(a.Secret, secret) {
		t.Fatalf("the challenge is not opened: %v", err)
	}
	return a
}

func TestVerify(t *testing.T) {
	m := &tpmtest.Machine{Dir: t.TempDir()}
	bare := answer(t, prover(t, m))
	var before *v1.AttestRequest
	for range 5 { // power cuts must not lock the TPM
		before = answer(t, prover(t, m, "good"))
	}
	p := prover(t, m, "ipxe", "other", "other")
	good := answer(t, p)
	if got, err := evidence.Verify(p.Request.AttestationKey, good); err != nil || !slices.Equal(got, []string{tpmtest.Digest("ipxe"), tpmtest.Digest("other")}) {
		t.Fatal(got, err)
	}
	const lastEvent = 54 // the separator of PCR 4
	for name, tt := range map[string]struct {
		change func(*v1.AttestRequest)
		want   string
	}{
		"old quote":       {func(a *v1.AttestRequest) { a.Quote, a.Signature = before.Quote, before.Signature }, "replayed"},
		"other node key":  {func(a *v1.AttestRequest) { a.NodeKey = "mine" }, "replayed"},
		"wrong signature": {func(a *v1.AttestRequest) { a.Signature = before.Signature }, "signature"},
		"old log":         {func(a *v1.AttestRequest) { a.EventLog = before.EventLog }, "does not confirm"},
		"old registers":   {func(a *v1.AttestRequest) { a.EventLog, a.Pcrs = before.EventLog, before.Pcrs }, "does not confirm"},
		"no registers":    {func(a *v1.AttestRequest) { a.Pcrs = nil }, "missing"},
		"no log of PCR 4": {func(a *v1.AttestRequest) { a.EventLog = bare.EventLog[:len(bare.EventLog)-lastEvent] }, "names no program"},
	} {
		a := proto.CloneOf(good)
		tt.change(a)
		if _, err := evidence.Verify(p.Request.AttestationKey, a); !errors.Is(err, errs.Denied) || !strings.Contains(err.Error(), tt.want) || errs.HintOf(err) == "" {
			t.Errorf("%s: %v", name, err)
		}
	}

	other := prover(t, &tpmtest.Machine{Dir: t.TempDir()}, "good")
	other.Request.EndorsementKey = p.Request.EndorsementKey
	_, challenge, err := evidence.Challenge(other.Request)
	must(t, err)
	for _, p := range []*evidence.Prover{p, other} {
		if _, err := p.Answer(challenge, ""); err == nil {
			t.Error("a TPM with only one of the two keys has opened the challenge")
		}
	}
}

func TestEachByteOfTheEvidenceChanged(t *testing.T) {
	p := prover(t, &tpmtest.Machine{Dir: t.TempDir()}, "image")
	a, r := answer(t, p), p.Request
	for _, field := range [][]byte{r.AttestationKey, r.CreationData, r.CreationAttestation} {
		for i := range field {
			field[i] ^= 8
			if _, _, err := evidence.Challenge(r); !errors.Is(err, errs.Invalid) {
				t.Errorf("byte %d of %x: %v", i, field, err)
			}
			field[i] ^= 8
		}
	}
	for _, field := range [][]byte{a.Quote, a.Signature, a.EventLog} {
		for i := range field {
			field[i] ^= 8
			if got, err := evidence.Verify(r.AttestationKey, a); err == nil && !slices.Equal(got, []string{tpmtest.Digest("image")}) {
				t.Errorf("byte %d of %x gives %v", i, field, got)
			}
			field[i] ^= 8
		}
	}
}
