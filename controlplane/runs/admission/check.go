package admission

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/traceparent"
)

// NewTrace returns the trace of a submission, or nil if tracing is off. A valid traceparent in ctx's gRPC metadata
// makes the run a part of the caller's trace.
func NewTrace(ctx context.Context, r model.Reader, received time.Time) (*model.Trace, error) {
	if t, err := model.ReadTracing(r); err != nil || !t.On {
		return nil, err
	}
	parent, ok := traceparent.Parse(metadata.ValueFromIncomingContext(ctx, traceparent.Key)...)
	if !ok {
		var id [16]byte
		rand.Read(id[:])
		parent.Trace = hex.EncodeToString(id[:])
	}
	return &model.Trace{ID: parent.Trace, Parent: parent.Span, Received: model.NanosOf(received)}, nil
}

// Check refuses what can never run: an unknown herd, content that is not stored, a
// region that its herd's quota does not hold even when nothing else runs.
func Check(d model.Directory, r model.Reader, s *model.Spec) error {
	const op = "submit run"
	quota, ok, err := d.Herd(r, s.Herd)
	if err != nil {
		return err
	}
	if !ok {
		return errs.E(errs.NotFound, op, "there is no herd %q", s.Herd).WithField("herd").
			WithHint("`runink herd list` shows them; an operator makes one with `runink herd put %s`", s.Herd)
	}
	if err := RequireStored(r, op, "bundle_digest", s.Herd, s.BundleDigest, -1); err != nil {
		return err
	}
	for _, in := range s.Inputs {
		if err := RequireStored(r, op, "inputs."+in.Block, s.Herd, in.Digest, in.Size); err != nil {
			return err
		}
	}
	for _, on := range s.Dependencies {
		if _, err := ProgressOf(d, r, s.Herd, on); err != nil {
			return err
		}
	}
	if err := secretsExist(d, r, s); err != nil {
		return err
	}
	if err := mayConnect(d, r, s); err != nil {
		return err
	}
	for region := range s.Regions {
		n := s.Needs(region)
		if name := n.Over(quota); name != "" {
			return errs.E(errs.Exhausted, op, "region %d needs %s %s, and herd %s may use %s in all", region,
				name, scheduler.Amount(name, n.Get(name)), s.Herd, scheduler.Amount(name, quota.Get(name))).
				WithField("herd").WithHint("lower @requires, or have an operator raise the quota: runink herd put %s", s.Herd)
		}
	}
	return nil
}

// mayConnect refuses a run that asks for more of the outside than its herd may have.
func mayConnect(d model.Directory, r model.Reader, s *model.Spec) error {
	if !s.Connects() {
		return nil
	}
	rules, err := d.Egress(r, s.Herd)
	if err != nil {
		return err
	}
	for _, sl := range s.Slices {
		for _, host := range sl.Egress {
			if !rules.May(host) {
				return errs.E(errs.Denied, "submit run", "herd %s may not connect to %s", s.Herd, host).WithField("herd").
					WithHint("%s", egress.Command(s.Herd, host))
			}
		}
	}
	return nil
}

// maxSliceSecrets bounds the values of one slice's secrets together, in bytes: they travel in
// one packet to the slice.
const maxSliceSecrets = 64 << 10

// secretsExist refuses a run whose herd lacks a secret that the pipeline names.
func secretsExist(d model.Directory, r model.Reader, s *model.Spec) error {
	const op = "submit run"
	for _, sl := range s.Slices {
		total, last := 0, ""
		for _, x := range sl.Secrets {
			size, ok, err := d.Secret(r, s.Herd, x.Path)
			if err != nil {
				return err
			}
			if !ok {
				return errs.E(errs.NotFound, op, "herd %s has no secret %q", s.Herd, x.Path).At(x.Place).WithField("secrets."+x.Path).
					WithHint("an admin of the herd makes it: runink secret put --herd %s %s < FILE", s.Herd, x.Path)
			}
			if x.Path != last { // the same one as variable and as file
				total += size
			}
			if last = x.Path; total > maxSliceSecrets {
				return errs.E(errs.Exhausted, op, "the secrets of slice %s have more than %d bytes together", sl.Name, maxSliceSecrets).
					At(x.Place).WithField("secrets." + x.Path).WithHint("put large files into the pipeline's inputs, and only their key into a secret")
			}
		}
	}
	return nil
}

// RequireStored refuses a digest that is not registered for the herd. size -1: not known.
func RequireStored(r model.Reader, op, field, herd, digest string, size int64) error {
	b, ok, err := artifacts.Lookup(r, digest)
	switch {
	case err != nil:
		return err
	case !ok || !b.OwnedBy(herd):
		return errs.E(errs.NotFound, op, "%s is not stored for herd %s", digest, herd).WithField(field).WithHint("upload it first")
	case size >= 0 && b.Size != size:
		return errs.E(errs.Invalid, op, "%s has %d bytes, not %d", digest, b.Size, size).WithField(field)
	}
	return nil
}
