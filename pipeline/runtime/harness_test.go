package runtime_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/edge/tlslink"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/runtime"
	"github.com/runink/runink/pipeline/tasks"
)

// herdKey is the key pair of the herd that the tests use.
var herdKey = sync.OnceValue(func() seal.KeyPair {
	k, err := seal.NewKeyPair()
	if err != nil {
		panic(err)
	}
	return k
})

// unsealDeadLetters decrypts the rows in a run's dead-letter file. It fails the test if any row was stored
// unencrypted.
func unsealDeadLetters(t testing.TB, run, text string) string {
	t.Helper()
	o, err := seal.NewRowOpener(herdKey().Private, "analytics", run)
	if err != nil {
		t.Fatal(err)
	}
	var out []byte
	for line := range strings.Lines(text) {
		if strings.Contains(line, "\"original") || strings.Contains(line, "\"error\"") {
			t.Fatalf("dead letter is not encrypted: %s", line)
		}
		if out, err = deadletter.Open(out, []byte(line), o); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	return string(out)
}

// testCA is a certificate authority that signs slice certificates.
type testCA struct {
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
	pem  []byte
}

func newTestCA(t testing.TB) *testCA {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "slices"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &testCA{key, cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}
}

func (a *testCA) issue(t testing.TB, uri string) edge.TLS {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(uri)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), URIs: []*url.URL{u}, KeyUsage: x509.KeyUsageDigitalSignature,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, a.cert, &key.PublicKey, a.key)
	if err != nil {
		t.Fatal(err)
	}
	kder, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return edge.TLS{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: kder}), CA: a.pem,
	}
}

// freeAddress returns an unused loopback address.
func freeAddress(t testing.TB) string {
	t.Helper()
	addr, err := freeport.Loopback()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// node is a fake agent that runs every slice of a plan in this process.
type node struct {
	t      testing.TB
	plan   *plan.Plan
	dir    string // contains the input files, named after the base name of their URI
	run    string
	epoch  uint64
	remote bool // connect the processes over TLS instead of socket pairs
	// hosts maps each slice that runs in the process of another, earlier slice to that slice.
	hosts   map[string]string
	ca      *testCA
	program engine.Program
	// memory is the memory limit of each slice; 0 selects an ample default. scratch is a directory with one scratch
	// file per slice, named after the slice; "" means that the node has no disk.
	memory  int64
	scratch string
	maskKey []byte
	// worker, if set, makes each slice a worker that receives its tasks from this network.
	worker tasks.Listen
	// parts selects the slices that read only their part of the plan. The other slices, or all of them if parts is
	// nil, read the entire plan.
	parts func(slice string) bool
	// onMessage, if set, is called for every message from a slice and decides whether to acknowledge it.
	onMessage func(slice string, c *slicechan.Conn, u slicechan.Up) (ack bool)
	// onSpec, if set, is called with the agent's end of the channel after the spec has been sent.
	onSpec func(c *slicechan.Conn)
}

// result holds the final message and the outputs of one slice.
type result struct {
	done *slicechan.Done
	fail *slicechan.Fail
	err  error // returned by runtime.Slice
	out  map[string]string
}

// start launches all slices and returns a function that waits for their results.
func (n *node) start(ctx context.Context) func() map[string]*result {
	n.t.Helper()
	specs := map[string]*slicechan.Spec{}
	files := map[string]map[string]string{}
	addr := map[string]string{}
	for _, s := range n.plan.Slices {
		host := n.hostOf(s.Name)
		if host == s.Name {
			specs[host], files[host], addr[host] = n.newSpec(host), map[string]string{}, freeAddress(n.t)
		}
		n.addSlice(specs[host], &s, files[host])
	}
	n.connect(specs, addr)
	results := map[string]*result{}
	var wg sync.WaitGroup
	for name, spec := range specs {
		r := &result{out: map[string]string{}}
		results[name] = r
		a, b, err := slicechan.Pair()
		if err != nil {
			n.t.Fatal(err)
		}
		agent := slicechan.NewConn(a)
		wg.Go(func() {
			r.err = runtime.Slice(ctx, runtime.Config{Load: n.load, Links: tlslink.Network{}, Tasks: n.worker, KeepLimits: true}, slicechan.NewConn(b))
		})
		wg.Go(func() {
			defer agent.Close()
			if err := agent.Send(slicechan.Down{Spec: spec}); err != nil {
				if ctx.Err() == nil { // after cancellation, the slice may exit before it reads the spec
					n.t.Error(err)
				}
				return
			}
			if n.onSpec != nil {
				n.onSpec(agent)
			}
			n.serve(name, agent, r)
		})
	}
	return func() map[string]*result {
		wg.Wait()
		for name, r := range results {
			for block, file := range files[name] {
				b, err := os.ReadFile(file)
				if err != nil {
					n.t.Error(err)
				}
				r.out[block] = string(b)
			}
		}
		return results
	}
}

func (n *node) hostOf(slice string) string { return cmp.Or(n.hosts[slice], slice) }

// newSpec returns the spec of a process, without its files and edges.
func (n *node) newSpec(host string) *slicechan.Spec {
	spec := &slicechan.Spec{Run: n.run, Slice: host, Epoch: n.epoch, Node: "n1", Memory: cmp.Or(n.memory, 256<<20), Herd: "analytics", SealKey: herdKey().Public, MaskKey: n.maskKey}
	if n.scratch != "" {
		spec.Scratch = &slicechan.Scratch{FD: n.open(filepath.Join(n.scratch, host), unix.O_RDWR|unix.O_CREAT)}
	}
	if n.worker != nil {
		spec.TLS = &slicechan.TLS{}
		spec.Scaling = &slicechan.Scaling{Role: slicechan.RoleWorker, Self: tasks.Peer{Slice: "worker-1"}, Coordinator: tasks.Peer{Slice: host}, Home: host}
	}
	if n.remote {
		id := n.ca.issue(n.t, slicechan.SliceURI(n.run, host, n.epoch))
		spec.TLS = &slicechan.TLS{Cert: string(id.Cert), Key: string(id.Key), CA: string(id.CA)}
	}
	return spec
}

func (n *node) open(path string, flags int) int {
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o600)
	if err != nil {
		n.t.Fatal(err)
	}
	return fd
}

// addSlice adds a slice and its files to the spec of its process, and the paths of its outputs to outputs.
func (n *node) addSlice(spec *slicechan.Spec, s *plan.Slice, outputs map[string]string) {
	shared := slices.Contains(slices.Collect(maps.Values(n.hosts)), spec.Slice)
	if shared {
		spec.Members = append(spec.Members, slicechan.Member{Slice: s.Name, Memory: spec.Memory})
	}
	for _, b := range n.plan.Blocks {
		switch {
		case !slices.Contains(s.Blocks, b.Name), slices.ContainsFunc(spec.Inputs, func(f slicechan.File) bool { return f.Block == b.Name }):
		case b.Kind == plan.KindSource:
			spec.Inputs = append(spec.Inputs, slicechan.File{Block: b.Name, FD: n.open(filepath.Join(n.dir, filepath.Base(b.URI)), unix.O_RDONLY)})
		case b.Kind == plan.KindSink, b.Kind == plan.KindDLQ:
			name := b.Name
			if shared {
				name = slicechan.MemberOutput(s.Name, name)
			}
			outputs[name] = filepath.Join(n.t.TempDir(), "part")
			spec.Outputs = append(spec.Outputs, slicechan.File{Block: name, FD: n.open(outputs[name], unix.O_WRONLY|unix.O_CREAT)})
		}
	}
}

// connect adds a link for each pair of processes that exchange rows.
func (n *node) connect(specs map[string]*slicechan.Spec, addr map[string]string) {
	linked := map[[2]string]bool{}
	for _, e := range n.plan.Edges {
		if !e.Remote {
			continue
		}
		for c := range n.plan.Channels(&e) {
			from, to := n.hostOf(n.plan.SlicesOf(e.From)[c.Copy]), n.hostOf(n.plan.SlicesOf(e.To)[c.ToCopy])
			pair := [2]string{min(from, to), max(from, to)}
			if from == to || linked[pair] {
				continue
			}
			linked[pair] = true
			out, in := slicechan.Edge{ID: c.ID, Out: true, Peer: to}, slicechan.Edge{ID: c.ID, Peer: from}
			for _, s := range n.plan.Slices {
				switch n.hostOf(s.Name) {
				case to:
					out.Members = append(out.Members, s.Name)
				case from:
					in.Members = append(in.Members, s.Name)
				}
			}
			if n.remote {
				out.Address, in.Address = addr[to], addr[to]
			} else {
				fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
				if err != nil {
					n.t.Fatal(err)
				}
				out.FD, in.FD = fds[0], fds[1]
			}
			specs[from].Edges, specs[to].Edges = append(specs[from].Edges, out), append(specs[to].Edges, in)
		}
	}
}

func (n *node) load(slice string) (*plan.Plan, engine.Program, error) {
	p := n.plan
	if n.parts != nil && n.parts(slice) {
		var err error
		if p, err = plan.ReadPart(bytes.NewReader(p.Parts()), slice); err != nil || p == nil {
			return nil, n.program, fmt.Errorf("part of %s: %v, %w", slice, p, err)
		}
	}
	return p, n.program, nil
}

func (n *node) serve(name string, agent *slicechan.Conn, r *result) {
	for {
		var u slicechan.Up
		if err := agent.Recv(&u); err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, unix.ECONNRESET) {
				n.t.Errorf("%s: %v", name, err)
			}
			return
		}
		if u.Done != nil {
			r.done = u.Done
		}
		if u.Fail != nil {
			r.fail = u.Fail
		}
		if n.onMessage != nil && !n.onMessage(name, agent, u) {
			continue
		}
		if err := agent.Send(slicechan.Down{Ack: u.Seq}); err != nil {
			return
		}
	}
}
