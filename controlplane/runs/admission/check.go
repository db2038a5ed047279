package admission

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pushrelay"
	"github.com/runink/runink/internal/traceparent"
)

// NewTrace returns the trace of a submission, or nil if tracing is off. If ctx's gRPC metadata has a valid
// traceparent header, the run becomes part of the caller's trace.
func NewTrace(ctx context.Context, r barn.Reader, received time.Time) (*model.Trace, error) {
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

// Check rejects a run that can never start: for example, if its herd does not exist, its bundle or inputs are not
// stored, or one of its regions alone exceeds the herd's quota.
func Check(d model.Directory, r barn.Reader, s *model.Spec) error {
	const op = "submit run"
	quota, ok, err := d.Herd(r, s.Herd)
	if err != nil {
		return err
	}
	if !ok {
		return errs.E(errs.NotFound, op, "herd %q not found", s.Herd).WithField("herd").
			WithHint("list the herds with `runink herd list`, or ask an operator to run `runink herd put %s`", s.Herd)
	}
	if err := RequireStored(r, op, "bundle_digest", s.Herd, s.BundleDigest, -1); err != nil {
		return err
	}
	for _, in := range s.Uploads() {
		if err := RequireStored(r, op, "inputs."+in.Block, s.Herd, in.Digest, in.Size); err != nil {
			return err
		}
	}
	for _, dep := range s.Dependencies {
		if _, err := DependencyProgress(d, r, s.Herd, dep); err != nil {
			return err
		}
	}
	if err := checkSecrets(d, r, s); err != nil {
		return err
	}
	if err := checkEgress(d, r, s); err != nil {
		return err
	}
	for region := range s.Regions {
		n := s.Needs(region)
		if name := n.FirstOverLimit(quota); name != "" {
			return errs.E(errs.Exhausted, op, "region %d needs %s %s, but the quota of herd %s is %s", region,
				name, scheduler.FormatAmount(name, n.Get(name)), s.Herd, scheduler.FormatAmount(name, quota.Get(name))).
				WithField("herd").WithHint("lower @requires, or ask an operator to raise the quota: runink herd put %s", s.Herd)
		}
	}
	return nil
}

// checkEgress rejects a run if it connects to an external address that is not allowed by its herd's egress rules.
func checkEgress(d model.Directory, r barn.Reader, s *model.Spec) error {
	if !s.UsesExternalSystems() {
		return nil
	}
	rules, err := d.Egress(r, s.Herd)
	if err != nil {
		return err
	}
	for _, sl := range s.Slices {
		for _, host := range sl.Egress {
			if _, pushed := pushrelay.NameOf(host); !pushed && !rules.AllowsAtSubmission(host) {
				return errs.E(errs.Denied, "submit run", "herd %s may not connect to %s", s.Herd, host).WithField("herd").
					WithHint("%s", egress.AllowHint(s.Herd, host))
			}
		}
	}
	return nil
}

// maxSliceSecrets limits the total size in bytes of one slice's secret values, because they are sent to the slice in
// a single packet.
const maxSliceSecrets = 64 << 10

// checkSecrets rejects a run if one of its secrets is missing from its herd or limited to other runs, or if
// a slice's secrets are too large.
func checkSecrets(d model.Directory, r barn.Reader, s *model.Spec) error {
	const op = "submit run"
	for _, sl := range largestProcesses(s) {
		total, counted := 0, map[string]bool{}
		for _, x := range sl.Secrets {
			size, ok, err := d.Secret(r, s, x.Path)
			if errors.Is(err, errs.Denied) {
				return errs.E(errs.Denied, op, "%v", err).At(x.Place).WithField("secrets."+x.Path).WithHint("%s", errs.HintOf(err))
			} else if err != nil {
				return err
			}
			if !ok {
				return errs.E(errs.NotFound, op, "herd %s has no secret %q", s.Herd, x.Path).At(x.Place).WithField("secrets."+x.Path).
					WithHint("ask a herd admin to create it: runink secret put --herd %s %s < FILE", s.Herd, x.Path)
			}
			if !counted[x.Path] { // count a secret once if it is used as both a variable and a file
				total += size
			}
			counted[x.Path] = true
			if total > maxSliceSecrets {
				return errs.E(errs.Exhausted, op, "the secrets of slice %s exceed %d bytes in total", sl.Name, maxSliceSecrets).
					At(x.Place).WithField("secrets." + x.Path).WithHint("pass large files as pipeline inputs, and store only their key as a secret")
			}
		}
	}
	return nil
}

// RequireStored returns an error unless the blob is registered for the herd and has the given size. Pass -1 if the
// size is unknown.
func RequireStored(r barn.Reader, op, field, herd, digest string, size int64) error {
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
