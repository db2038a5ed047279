package lifecycle

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// The tasks of a run store parts on many nodes, and one slice then reports those that count. A hold protects a part from
// garbage collection until then. It also proves that a node has seen the content, because a slice must not obtain a
// blob by naming its digest.

// heldPrefix is followed by the run, the digest and the block. It is outside model.RunPrefix, so that a hold does not
// wake the watchers of runs.
const heldPrefix = "/heldpart/"

// maxHeldParts limits the holds of a run, including those of repeated tasks.
const maxHeldParts = 1 << 14

func heldKey(run, digest, block string) string { return heldPrefix + run + "/" + digest + "/" + block }

// PartHold is the payload of CmdHoldPart.
type PartHold struct {
	Node   string `json:"node"`
	Run    string `json:"run"`
	Slice  string `json:"slice"`
	Epoch  uint64 `json:"epoch"`
	Block  string `json:"block"`
	Digest string `json:"digest"`
}

func (h Hooks) holdPart(tx *barn.Tx, _ barn.Meta, p PartHold) (none, error) {
	const op = "hold part"
	spec, st, err := h.tables.Run(tx, op, p.Run)
	if err != nil {
		return none{}, err
	}
	s, _, err := h.tables.Slice(tx, p.Run, p.Slice)
	if err != nil {
		return none{}, err
	}
	if s.Node != p.Node || s.Epoch != p.Epoch || s.Phase == model.SliceExited || st.Final() || len(st.Outputs) > 0 {
		return none{}, errs.E(errs.Fenced, op, "attempt %d of slice %s of run %s no longer writes outputs on node %s", p.Epoch, p.Slice, p.Run, p.Node)
	}
	if !slices.ContainsFunc(spec.Sinks, func(sink model.Sink) bool { return sink.Block == p.Block }) {
		return none{}, errs.E(errs.Invalid, op, "run %s has no output %.100q", p.Run, p.Block)
	}
	if _, ok, err := artifacts.Lookup(tx, p.Digest); err != nil {
		return none{}, err
	} else if !ok {
		return none{}, errs.E(errs.Unavailable, op, "%s was garbage-collected before it was recorded", p.Digest)
	}
	if len(heldKeys(tx, p.Run)) >= maxHeldParts {
		return none{}, errs.E(errs.Invalid, op, "run %s has stored more than %d parts", p.Run, maxHeldParts)
	}
	artifacts.Ref(tx, p.Digest, p.Run)
	tx.Put(heldKey(p.Run, p.Digest, p.Block), []byte("{}"))
	return none{}, nil
}

// heldKeys returns the keys of a run's holds, in order.
func heldKeys(r barn.Reader, run string) (keys []string) {
	for key := range barn.Scan(r, heldPrefix+run+"/") {
		keys = append(keys, key)
	}
	return keys
}

func digestOfHold(key string) string {
	return strings.Split(strings.TrimPrefix(key, heldPrefix), "/")[1]
}

func (a *runAttempts) isHeld(p model.Part) bool {
	_, ok := a.tx.Get(heldKey(a.run, p.Digest, p.Block))
	return ok
}

// releaseHolds removes a run's holds and their references. It reports whether there were any.
func (a *runAttempts) releaseHolds() bool {
	keys := heldKeys(a.tx, a.run)
	for _, key := range keys {
		artifacts.Unref(a.tx, digestOfHold(key), a.run)
		a.tx.Delete(key)
	}
	return len(keys) > 0
}
