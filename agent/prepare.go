package agent

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/keeper"
)

// prepareAndLaunch has the workload launched, if it is still wanted. The caller closes what it returns.
func (t *attempt) prepareAndLaunch(ctx context.Context, as *apiv1.SliceAssignment) (*keeper.Handle, error) {
	if why := t.dropped(); why != "" {
		return nil, errs.E(errs.Conflict, "launch slice", "%s", why)
	}
	t.times.fetching.mark()
	return t.work.launch(ctx, as)
}

// startSlice has the keeper start the slice, for as long as it is wanted. A keeper that is being
// started again, and a lease that the next heartbeat renews, are no end of it. Nor are errors of the passing kinds.
func (t *attempt) startSlice(ctx context.Context, ls *keeper.LaunchSpec, files []*os.File, passing ...errs.Kind) (*keeper.Handle, error) {
	passing = append(passing, errs.Unavailable, errs.Timeout, errs.Fenced)
	b := newBackoff(t.a.scaled(20*time.Millisecond), t.a.scaled(time.Second))
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if why := t.dropped(); why != "" {
			return nil, errs.E(errs.Conflict, "launch slice", "%s", why)
		}
		// Not under ctx: a launch given up half-way could start a slice after it was declared dead.
		h, err := t.a.cfg.Keeper.Launch(t.a.life, ls, files)
		if !slices.ContainsFunc(passing, func(k errs.Kind) bool { return errors.Is(err, k) }) || epochOver(err) {
			return h, err
		}
		t.log.Warn("not launched yet", "err", err)
		if err := b.wait(ctx); err != nil {
			return nil, err
		}
	}
}

// epochOver reports whether the keeper knows that an attempt has ended. The leader wants such a one after it
// was given an older state; it has to hear of the end again to go on with the next epoch.
func epochOver(err error) bool {
	for e, ok := errors.AsType[*errs.Error](err); ok; e, ok = errors.AsType[*errs.Error](e.Err) {
		if e.Kind == errs.Fenced && e.Field == keeper.FieldEpoch {
			return true
		}
	}
	return false
}

// running is the file in which the slice notes which Go steps run.
func (t *attempt) running() string { return filepath.Join(t.dir, "running") }

// staging is the file of the slice's output of that number. No name of a plan is part of a path.
func (t *attempt) staging(output int) string {
	return filepath.Join(t.dir, "output-"+strconv.Itoa(output))
}

// staged opens what the slice wrote for an output. The agent of the first release named the file by
// the block, and its slices may still be running when this one takes over.
func (t *attempt) staged(output int, block string) (*os.File, error) {
	f, err := os.Open(t.staging(output))
	if errors.Is(err, os.ErrNotExist) && plan.CheckName(block) == nil {
		return os.Open(t.formerStaging(block))
	}
	return f, err
}

func (t *attempt) formerStaging(block string) string { return filepath.Join(t.dir, "out."+block) }

func (t *attempt) spec(as *apiv1.SliceAssignment) *slicechan.Spec {
	return &slicechan.Spec{
		Run: as.Key.Run, Slice: as.Key.Slice, Epoch: as.Key.Epoch, Region: int(as.Region),
		Herd: as.Herd, Node: t.a.cfg.Node, Params: as.Params,
		MilliCPU: engineCPU(as), Memory: engineMemory(as), TimeScale: t.a.cfg.TimeScale,
		SealKey: as.SealKey, Publish: as.Publish, List: as.List, Mask: as.Mask, Stream: as.Stream, Copies: as.Copies,
	}
}

// engineMemory is what the slice's own program may take of its memory: connectors run beside it.
func engineMemory(as *apiv1.SliceAssignment) int64 {
	memory := as.GetLimits().GetMemory()
	if as.Egress == nil || as.Egress.Steps || memory == 0 {
		return memory
	}
	return max(memory-plan.ConnectorMemory, memory/4)
}

func (t *attempt) launchSpec(as *apiv1.SliceAssignment, bundle string) *keeper.LaunchSpec {
	env := []string{"HOME=/tmp", "TMPDIR=/tmp", "PATH=/bundle/bin", "RUNINK_RUN=" + as.Key.Run, "RUNINK_SLICE=" + as.Key.Slice}
	for k, v := range slicechan.RuntimeEnv(engineCPU(as), engineMemory(as)) {
		env = append(env, k+"="+v)
	}
	return &keeper.LaunchSpec{
		ID: t.id, Run: as.Key.Run, Slice: as.Key.Slice, Epoch: as.Key.Epoch, Herd: as.Herd,
		Bundle: bundle, Args: []string{"/bundle/" + mainFile, "slice"},
		Env: env,
		Limits: keeper.Limits{
			MilliCPU: as.GetLimits().GetMilliCpu(), Memory: as.GetLimits().GetMemory(),
		},
		TimeLimit: time.Duration(as.TimeLimitSeconds) * time.Second,
	}
}

// edges fills in both ends' addresses and descriptors. An edge whose two slices share this
// node is a socketpair; any other goes through the slice's network.
func (t *attempt) edges(as *apiv1.SliceAssignment, spec *slicechan.Spec, ls *keeper.LaunchSpec, files int) error {
	for _, e := range as.Edges {
		end := slicechan.Edge{ID: int(e.Id), Out: e.Out, Peer: e.PeerSlice}
		if e.PeerNode == t.a.cfg.Node {
			ls.LocalEdges = append(ls.LocalEdges, keeper.LocalEdge{ID: int(e.Id), Peer: e.PeerSlice})
			end.FD = keeper.EdgeFD(files, len(ls.LocalEdges)-1)
		} else {
			host := as.Address
			if e.Out {
				host = e.PeerAddress
			}
			end.Address = net.JoinHostPort(host, strconv.Itoa(nodecfg.PortEdge))
		}
		spec.Edges = append(spec.Edges, end)
	}
	n, ok, err := t.network(as)
	if ok {
		ls.Net = n
	}
	return err
}

// network is the slice's link. A slice with no edge that leaves the node has none at all:
// there is nothing for it to reach.
func (t *attempt) network(as *apiv1.SliceAssignment) (n *keeper.Net, ok bool, err error) {
	if !leavesNode(as, t.a.cfg.Node) {
		return nil, false, nil
	}
	addr, err := netip.ParseAddr(as.Address)
	if err != nil {
		return nil, false, errs.E(errs.Internal, "launch slice", "address of %s: %w", t.id, err)
	}
	return &keeper.Net{Address: addr, Gateway: gateway(t.a.cfg.Prefix), HostIf: netpol.HostIf(addr)}, true, nil
}

func leavesNode(as *apiv1.SliceAssignment, node string) bool {
	for _, e := range as.Edges {
		if e.PeerNode != node {
			return true
		}
	}
	return len(as.JobPeers) > 0
}

// gateway is the node's own overlay address: the first of its /64.
func gateway(prefix netip.Prefix) netip.Addr { return prefix.Masked().Addr().Next() }

func (t *attempt) policy(as *apiv1.SliceAssignment, n *keeper.Net) netpol.Slice {
	p := netpol.Slice{HostIf: n.HostIf, Address: n.Address, Peers: jobPeers(as)}
	for _, e := range as.Edges {
		peer, err := netip.ParseAddr(e.PeerAddress)
		if err != nil || e.PeerNode == t.a.cfg.Node {
			continue // local edges need no opening; a bad address opens nothing
		}
		if e.Out {
			p.Edges = append(p.Edges, netpol.Edge{Producer: n.Address, Consumer: peer})
		} else {
			p.Edges = append(p.Edges, netpol.Edge{Producer: peer, Consumer: n.Address})
		}
	}
	return p
}

// grant asks the leader for the slice's secrets and key of masks and, where an edge leaves the node, for a
// certificate of a key made here. The leader records each secret it hands out.
func (t *attempt) grant(ctx context.Context, as *apiv1.SliceAssignment, spec *slicechan.Spec, ls *keeper.LaunchSpec) error {
	remote := leavesNode(as, t.a.cfg.Node)
	if len(as.Secrets) == 0 && !remote && !as.MaskKey {
		return nil
	}
	t.report("preparing", "asking for secrets and certificate")
	req := &apiv1.SliceGrantRequest{Key: as.Key}
	var key *ecdsa.PrivateKey
	if remote {
		var err error
		if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
			return err
		}
		if req.Csr, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key); err != nil {
			return err
		}
	}
	var resp *apiv1.SliceGrantResponse
	err := t.askWhilePlaced(ctx, "ask for secrets and certificate", func(ctx context.Context) (err error) {
		resp, err = apiv1.NewAgentServiceClient(t.a.cfg.API).SliceGrant(ctx, req)
		return err
	})
	if err != nil {
		return err
	}
	if err := deliver(as.Secrets, resp.Secrets, spec, ls); err != nil {
		return err
	}
	if spec.MaskKey = resp.MaskKey; !remote {
		return nil
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	var chain strings.Builder
	for _, c := range resp.Chain {
		if err := pem.Encode(&chain, &pem.Block{Type: "CERTIFICATE", Bytes: c}); err != nil {
			return err
		}
	}
	spec.TLS = &slicechan.TLS{
		Cert: chain.String(),
		Key:  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
		CA:   string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: resp.Ca})),
	}
	return nil
}

// askWhilePlaced repeats a call that the leader answers only for attempts that are placed on this node.
func (t *attempt) askWhilePlaced(ctx context.Context, what string, call func(context.Context) error) error {
	return t.a.retry(ctx, t.log, what, func(ctx context.Context) error {
		err := call(ctx)
		if errors.Is(err, errs.Denied) {
			// It is not placed here any more, or is to stop: no fault of the slice, and no end to
			// report. The state that says so is under way, and ends ctx.
			err = errs.E(errs.Unavailable, "", "%w", err)
		}
		return err
	})
}
