package lifecycle

import (
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// relistIfStale is called when an attempt has failed. If a table of a streaming run is the cause, and the attempt
// used a listing of that table, relistIfStale lists the run's tables again and returns true. The region must then
// wait for the new listings.
//
// A streaming run reads its tables at every restart, which may be months after they were listed. By then their files
// may have been replaced. An exit does not tell a replaced file from other permanent errors, so MaxRetries ends the
// attempts. A batch run keeps its listing, because it promises to read its sources as they were when it started.
func (a *runAttempts) relistIfStale(cause *model.NamedSlice, retries int) (bool, error) {
	if a.st.Stream == nil || classifyExit(cause.Exit) != exitPermanent || retries > MaxRetries {
		return false, nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return false, err
	}
	readsListing := func(sl model.SliceSpec) bool {
		return sl.Region == cause.Region && slices.Contains(sl.Listed, cause.Exit.Block)
	}
	// Replicas that predate Spec.Linked would fail the run.
	if !spec.Linked || !slices.ContainsFunc(spec.Slices, readsListing) {
		return false, nil
	}
	for i := range spec.Slices {
		if sl := &spec.Slices[i]; sl.List != "" {
			if err := a.requeueLister(sl); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

// requeueLister discards the listing of a slice that has succeeded, and queues the slice's next attempt. The caller
// must call restorePartRefs.
func (a *runAttempts) requeueLister(sl *model.SliceSpec) error {
	s, _, err := a.tables.Slice(a.tx, a.run, sl.Name)
	if err != nil {
		return err
	}
	for _, p := range s.Parts {
		artifacts.Unref(a.tx, p.Digest, a.run)
	}
	r := &a.st.Regions[sl.Region]
	r.Epoch = a.st.EpochAfter(r.Epoch)
	r.Phase, r.Queued, r.Retries, r.LastReason = model.RegionPending, a.st.Stamp(a.now), 0, ""
	return barn.Put(a.tx, model.SliceKey(a.run, sl.Name), s.NextAttempt(r.Epoch))
}
