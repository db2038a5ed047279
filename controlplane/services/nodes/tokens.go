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
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/pki"
)

// CreateToken implements NodeService. The text is derived from the request, so that a
// client that lost the answer gets the same token again and not a second one.
func (s *server) CreateToken(ctx context.Context, req *v1.CreateTokenRequest) (*v1.CreateTokenResponse, error) {
	const op = "create join token"
	h := s.h
	ttl := time.Duration(req.GetTtlSeconds()) * time.Second
	if ttl == 0 {
		ttl = identity.MaxTokenLife
	}
	if err := s.tokenFits(ctx, op, req.GetNode(), req.GetRole()); err != nil {
		return nil, err
	}
	made, err := s.h.Credential(ctx, identity.TokenText, "join token", req.GetRequestId())
	if err != nil {
		return nil, err
	}
	var t identity.Token
	if err := h.Propose(ctx, identity.CmdTokenCreate, identity.TokenCreate{Token: identity.Token{
		ID: made.ID, Hash: made.Hash, Node: req.GetNode(), Role: req.GetRole(), Expires: time.Now().Add(ttl).Truncate(time.Millisecond),
	}}, req.GetRequestId(), &t); err != nil {
		return nil, err
	}
	text, err := made.Text(op, t.ID)
	if err != nil {
		return nil, err
	}
	line, err := CommandLine(ctx, h, t, text)
	if err != nil {
		return nil, err
	}
	return &v1.CreateTokenResponse{Id: t.ID, Token: text, Expires: timestamppb.New(t.Expires), CommandLine: line}, nil
}

// tokenFits refuses a token whose use would be refused, as the nodes are now.
func (s *server) tokenFits(ctx context.Context, op, node, role string) error {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return err
	}
	return identity.MayReplace(op, nodes, node, role)
}

// rootWords say which root a node believes, and by which it knows its disk. While the root is replaced, a node that never
// said which root it was booted with is of the first release: it knows one root and refuses words that are new.
func rootWords(nodes []identity.Node, name string, roots []*x509.Certificate) []string {
	present := pki.CertFingerprint(roots[0])
	i := slices.IndexFunc(nodes, func(n identity.Node) bool { return n.Name == name })
	switch {
	case i >= 0 && nodes[i].CA == "":
		return []string{"runink.ca=" + pki.CertFingerprint(roots[len(roots)-1])}
	case i >= 0 && nodes[i].FirstCA != present:
		return []string{"runink.ca=" + present, "runink.formerca=" + nodes[i].FirstCA}
	}
	return []string{"runink.ca=" + present}
}

// CommandLine is what the new node's kernel is started with.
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
		return "", errs.E(errs.Unavailable, "create join token", "the cluster is being founded").WithHint("try again in a moment")
	}
	nodes, err := identity.Nodes(v)
	if err != nil {
		return "", err
	}
	var join [][]string
	for _, o := range nodes {
		if o.Member() && o.Name != t.Node {
			join = append(join, replica.APIAddresses(o))
		}
	}
	chain, err := pki.ParseChain(c.Chain)
	if err != nil {
		return "", err
	}
	parts := append([]string{
		"runink.cluster=" + c.Name, "runink.node=" + t.Node, "runink.role=" + t.Role, joinWord(join),
	}, rootWords(nodes, t.Node, pki.Roots(chain))...)
	if t.Role != "worker" {
		parts = append(parts, "runink.operator="+c.Operator)
	}
	if ts := h.TimeScale; ts != 1 {
		parts = append(parts, fmt.Sprintf("runink.timescale=%g", ts))
	}
	return strings.Join(append(parts, "runink.token="+text), " "), nil
}

// joinWord names as many addresses as fit on a kernel command line beside the rest: a token is
// used up by then, and one that answers is enough to learn the others. Each node gives one
// address in turn, so that those of a few do not take the room of a node that is up.
func joinWord(nodes [][]string) string {
	word, comma := "runink.join=", ""
	for turn, more := 0, true; more; turn++ {
		more = false
		for _, addresses := range nodes {
			if turn >= len(addresses) {
				continue
			}
			a := comma + addresses[turn]
			if len(word)+len(a) > nodecfg.MaxJoinWord {
				return word
			}
			word, comma, more = word+a, ",", true
		}
	}
	return word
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
	if err := s.h.Propose(ctx, identity.CmdTokenRevoke, identity.TokenRevoke{ID: req.GetId()}, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return &v1.RevokeTokenResponse{}, nil
}
