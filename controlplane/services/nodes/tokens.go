package nodes

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
)

// CreateToken implements NodeService. The token is derived from the request, so a client that retries after a lost
// response gets the same token rather than a second one.
func (s *server) CreateToken(ctx context.Context, req *v1.CreateTokenRequest) (*v1.CreateTokenResponse, error) {
	const op = "create join token"
	h := s.h
	ttl := time.Duration(req.GetTtlSeconds()) * time.Second
	if ttl == 0 {
		ttl = identity.MaxTokenLife
	}
	if err := s.checkTokenUsable(ctx, op, req.GetNode(), req.GetRole()); err != nil {
		return nil, err
	}
	credential, err := s.h.Credential(ctx, identity.TokenText, "join token", req.GetRequestId())
	if err != nil {
		return nil, err
	}
	var t identity.Token
	if err := h.Propose(ctx, identity.CmdTokenCreate, identity.TokenCreate{Token: identity.Token{
		ID: credential.ID, Hash: credential.Hash, Node: req.GetNode(), Role: req.GetRole(), Expires: time.Now().Add(ttl).Truncate(time.Millisecond),
	}}, req.GetRequestId(), &t); err != nil {
		return nil, err
	}
	text, err := credential.Text(op, t.ID)
	if err != nil {
		return nil, err
	}
	line, err := CommandLine(ctx, h, t, text)
	if err != nil {
		return nil, err
	}
	return &v1.CreateTokenResponse{Id: t.ID, Token: text, Expires: timestamppb.New(t.Expires), CommandLine: line}, nil
}

// checkTokenUsable returns an error if the token would be rejected at join time, given the current nodes.
func (s *server) checkTokenUsable(ctx context.Context, op, node, role string) error {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	return identity.CheckNodeReplacement(v, op, node, role)
}

// rootCAArgs returns the kernel arguments that specify a node's root CAs. runink.ca is the root that the node
// trusts. runink.formerca is added if the node first used a different root, because the node identifies its disk by
// that first root.
//
// A node that has not yet reported the root that it booted with is given only the old root during a rotation.
func rootCAArgs(nodes []identity.Node, name string, roots []*x509.Certificate) []string {
	current := pki.CertFingerprint(roots[0])
	i := slices.IndexFunc(nodes, func(n identity.Node) bool { return n.Name == name })
	switch {
	case i >= 0 && nodes[i].CA == "":
		return []string{"runink.ca=" + pki.CertFingerprint(roots[len(roots)-1])}
	case i >= 0 && nodes[i].FirstCA != current:
		return []string{"runink.ca=" + current, "runink.formerca=" + nodes[i].FirstCA}
	}
	return []string{"runink.ca=" + current}
}

// CommandLine returns the kernel arguments with which a new node joins using token t.
func CommandLine(ctx context.Context, h *service.Host, t identity.Token, text string) (string, error) {
	v, err := h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return "", err
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return "", err
	}
	if !ok {
		return "", errs.E(errs.Unavailable, "create join token", "the cluster is still bootstrapping").WithHint("try again in a moment")
	}
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return "", err
	}
	var join [][]string
	for _, o := range nodes {
		if o.Member() && o.Name != t.Node {
			join = append(join, replica.APIAddresses(o))
		}
	}
	if n, ok, err := identity.ReadNode(v, t.Node); err != nil {
		return "", err
	} else if ok {
		nodes = append(nodes, n)
	}
	chain, err := pki.ParseChain(c.Chain)
	if err != nil {
		return "", err
	}
	parts := append([]string{
		"runink.cluster=" + c.Name, "runink.node=" + t.Node, "runink.role=" + t.Role, joinArg(join),
	}, rootCAArgs(nodes, t.Node, pki.Roots(chain))...)
	if t.Role != "worker" {
		parts = append(parts, "runink.operator="+c.Operator)
	}
	if ts := h.TimeScale; ts != 1 {
		parts = append(parts, fmt.Sprintf("runink.timescale=%g", ts))
	}
	return strings.Join(append(parts, "runink.token="+text), " "), nil
}

// joinArg returns the runink.join argument, with as many addresses as fit on a kernel command line alongside the
// other arguments. A partial list is sufficient: the token is single-use, and the new node learns the remaining
// addresses from any control node that responds. Addresses are taken from the nodes in round-robin order, so that a
// few nodes with many addresses cannot crowd out a node that is up.
func joinArg(nodes [][]string) string {
	arg, comma := "runink.join=", ""
	for round, more := 0, true; more; round++ {
		more = false
		for _, addresses := range nodes {
			if round >= len(addresses) {
				continue
			}
			a := comma + addresses[round]
			if len(arg)+len(a) > nodecfg.MaxJoinArg {
				return arg
			}
			arg, comma, more = arg+a, ",", true
		}
	}
	return arg
}

// ListTokens implements NodeService.
func (s *server) ListTokens(ctx context.Context, _ *v1.ListTokensRequest) (*v1.ListTokensResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all, err := identity.Tokens(v)
	if err != nil {
		return nil, err
	}
	out := &v1.ListTokensResponse{}
	now := time.Now()
	for _, t := range all {
		out.Tokens = append(out.Tokens, &v1.Token{Id: t.ID, Node: t.Node, Role: t.Role, Expires: timestamppb.New(t.Expires), State: t.State(now)})
	}
	return out, nil
}

// RevokeToken implements NodeService.
func (s *server) RevokeToken(ctx context.Context, req *v1.RevokeTokenRequest) (*v1.RevokeTokenResponse, error) {
	return &v1.RevokeTokenResponse{}, s.h.Propose(ctx, identity.CmdTokenRevoke, identity.TokenRevoke{ID: req.GetId()}, req.GetRequestId(), nil)
}
