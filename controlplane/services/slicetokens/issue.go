package slicetokens

import (
	"context"
	"crypto/rand"
	"net/url"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

const (
	tokenLifetime = 15 * time.Minute
	// clockSkew is how far a verifier's clock may be behind the leader's.
	clockSkew = 5 * time.Minute

	cmdIssue = "tokens.issue"
)

type claims struct {
	jwt.Claims
	Herd        string `json:"herd"`
	Pipeline    string `json:"pipeline"`
	Step        string `json:"step"`
	Run         string `json:"run"`
	Bundle      string `json:"bundle"`
	SubmittedBy string `json:"submitted_by"`
}

// Issue implements SliceTokenService.
func (s *server) Issue(ctx context.Context, req *v1.IssueSliceTokenRequest) (*v1.SliceToken, error) {
	v, issuer, err := s.issuer(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	run, slice, err := runs.PlacedOn(v, service.CallerOf(ctx).Node(), req.GetKey())
	if err != nil {
		return nil, err
	}
	// Escape both names. The pipeline's author chooses them, and must not be able to inject path segments.
	subject, step := "herd/"+run.Herd+"/pipeline/"+url.PathEscape(run.Name), ""
	switch {
	case slices.Contains(slice.Audiences, req.GetAudience()):
		subject, step = subject+"/step/"+url.PathEscape(slice.TokenStep), slice.TokenStep
	case slices.Contains(slice.ConnectorAudiences, req.GetAudience()): // They share slices, and so one identity.
		subject += "/connectors"
	default:
		return nil, errs.E(errs.Invalid, "issue token", "slice %s does not declare the audience %q", slice.Name, req.GetAudience()).
			WithField("audience").WithHint("add @token(%q) to the step", req.GetAudience())
	}
	keys, err := s.keys(v)
	if err == nil && len(keys) == 0 { // the external address was only just set
		keys, err = s.maintain(ctx)
	}
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c := claims{
		Issuer: issuer, Audience: jwt.Audience{req.GetAudience()}, ID: rand.Text(),
		Subject:  subject,
		IssuedAt: jwt.NewNumericDate(now), NotBefore: jwt.NewNumericDate(now.Add(-clockSkew)), Expiry: jwt.NewNumericDate(now.Add(tokenLifetime)),
		Herd: run.Herd, Pipeline: run.Name, Step: step, Run: run.ID, Bundle: run.BundleDigest, SubmittedBy: run.Owner,
	}
	record := map[string]string{"herd": c.Herd, "run": c.Run, "subject": c.Subject, "audience": req.GetAudience(), "jti": c.ID}
	if err := s.h.Propose(ctx, cmdIssue, record, "", nil); err != nil {
		return nil, err
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: keys[keys.signer(now)].JWK}, (&jose.SignerOptions{}).WithType("JWT"))
	if err != nil {
		return nil, errs.Wrap("sign token", err)
	}
	text, err := jwt.Signed(signer).Claims(c).Serialize()
	if err != nil {
		return nil, errs.Wrap("sign token", err)
	}
	return &v1.SliceToken{Jwt: text, Life: durationpb.New(tokenLifetime)}, nil
}

// recordIssue writes the audit record for an issued token and changes nothing else.
func recordIssue(tx *barn.Tx, _ barn.Meta, record map[string]string) (any, error) {
	tx.Audit(record)
	return nil, nil
}
