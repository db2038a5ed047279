package viewerfilter

import (
	"context"
	"errors"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
)

// followerLag is how long a follower waits for a blob that the leader may just have told the caller about. It is multiplied by
// the time scale.
const followerLag = 2 * time.Second

// resolveDigest gives the handler the real digest for an opaque one. A real digest that the caller cannot have been told is a
// guess. The handler then gets a digest that names nothing, so that a right guess looks like a wrong one.
func (c *Call) resolveDigest(ctx context.Context) error {
	var digest *string
	var run string
	switch req := c.request.(type) {
	case *v1.DownloadBlobRequest:
		digest, run = &req.Digest, req.Run
	case *v1.StatBlobRequest:
		if !c.isViewerOf(req.Herd) {
			return nil
		}
		digest = &req.Digest
	default:
		return nil
	}
	for deadline := time.Now().Add(c.host.TimeScale.Apply(followerLag)); ; {
		isCurrent := c.host.Barn.IsLeader() || time.Now().After(deadline)
		v, err := c.host.Barn.View(ctx, barn.Stale)
		if err != nil || !v.Has(feature.OpaqueDigests) {
			return err
		}
		resolved, isFound, err := c.blobNamed(ctx, v, *digest, run)
		if err != nil {
			return err
		}
		if isFound || isCurrent {
			c.givenDigest, c.realDigest = *digest, resolved
			*digest = resolved
			return nil
		}
		if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// blobNamed returns the real digest of a blob that the caller may know by the given one, or else a digest that names nothing.
func (c *Call) blobNamed(ctx context.Context, v barn.View, given, run string) (digest string, isFound bool, err error) {
	for _, herd := range c.caller.Herds() {
		if digest, isFound, err = c.reveal(v, herd, given); err != nil || isFound {
			return digest, isFound, err
		}
	}
	if isShown, err := c.isShown(ctx, v, given, run); err != nil || isShown {
		return given, isShown, err
	}
	return digest, false, nil
}

// reveal returns the digest that an opaque one stands for. If there is no such blob, the result names nothing.
func (f *Filter) reveal(v barn.View, herd, given string) (digest string, exists bool, _ error) {
	opaque, err := f.host.OpaqueDigests(v, herd)
	if err != nil {
		return "", false, err
	}
	for _, digest = range opaque.Candidates(given) {
		if _, exists, err = artifacts.Lookup(v, digest); err != nil || exists {
			break
		}
	}
	return digest, exists, err
}

// isShown reports whether the caller can learn the real digest of a blob. run is the one that the request names, if any.
func (c *Call) isShown(ctx context.Context, v barn.View, digest, run string) (bool, error) {
	blob, exists, err := artifacts.Lookup(v, digest)
	if err != nil || !exists {
		return false, err
	}
	if slices.ContainsFunc(c.caller.Herds(), func(herd string) bool { return blob.OwnedBy(herd) && !c.isViewerOf(herd) }) {
		return true, nil
	}
	if artifacts.IsReferencedBy(v, digest, run) {
		if isShown, err := c.isShownBy(ctx, v, digest, run); err != nil || isShown {
			return isShown, err
		}
	}
	for _, run := range artifacts.Referrers(v, digest) {
		if isShown, err := c.isShownBy(ctx, v, digest, run); err != nil || isShown {
			return isShown, err
		}
	}
	return false, nil
}

func (c *Call) isShownBy(ctx context.Context, v barn.View, digest, run string) (bool, error) {
	herd, err := c.runs.HerdOf(v, run)
	switch {
	case errors.Is(err, errs.NotFound): // The referrer is not a run, but for example a schedule.
		return false, nil
	case err != nil || !c.caller.InHerd(herd):
		return false, err
	case !c.isViewerOf(herd):
		return true, nil
	}
	isShown, err := c.runs.ShowsDigest(ctx, v, run, digest)
	if err != nil { // An error would tell that the blob exists.
		c.host.Log.Debug("cannot read the marks of a run, so viewers cannot name its blobs by their digests", "run", run, "err", err)
	}
	return isShown, nil
}

// Plan returns the plan of a bundle for the web UI, which has got the digest on a user's behalf. An opaque digest means that the
// user must not see the pipeline's code, so a note then replaces its Text.
func (f *Filter) Plan(ctx context.Context, herd, given string) (*plan.Plan, error) {
	v, err := f.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	digest, isOpaque, err := f.reveal(v, herd, given)
	if err != nil {
		return nil, err
	}
	if !isOpaque {
		return f.runs.Plan(ctx, given)
	}
	p, err := f.runs.Plan(ctx, digest)
	if err != nil {
		return nil, service.HideDigestIn(err, digest, given)
	}
	withoutText := *p
	withoutText.Text = "# The pipeline handles personal data, so reading its code requires the runner role."
	return &withoutText, nil
}
