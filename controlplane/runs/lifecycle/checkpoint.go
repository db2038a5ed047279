package lifecycle

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// Checkpoints is the payload of CmdCheckpoint. It batches the progress of several runs since their last checkpoints.
type Checkpoints struct {
	Runs []Checkpoint `json:"runs"`
}

// Checkpoint is the progress of one run. The blobs that it references are already stored.
type Checkpoint struct {
	Run string `json:"run"`
	// Epochs holds the epoch of each region whose slices contributed a report or receipt.
	Epochs   map[int]uint64       `json:"epochs"`
	Receipts []checkpoint.Receipt `json:"receipts,omitempty"`
	Refusals []Refusal            `json:"refusals,omitempty"`
	// Reports has a report from every slice, or is empty.
	Reports []checkpoint.Report     `json:"reports,omitempty"`
	Recent  checkpoint.RecentCounts `json:"recent,omitzero"`
	Quality []quality.Result        `json:"quality,omitempty"`
	Lineage json.RawMessage         `json:"lineage,omitempty"`
}

// Refusal holds the arguments of checkpoint.Stream.Reopen.
type Refusal struct {
	Checkpoint uint64   `json:"checkpoint"`
	Sinks      []string `json:"sinks"`
}

// CheckpointResult gives the reason why each run's checkpoint was rejected, or "" if it was accepted.
type CheckpointResult struct {
	Refused []string `json:"refused"`
}

// checkpoint commits the checkpoints and receipts of streaming runs. It also fences them: a checkpoint from an old
// epoch or an ended run is rejected here and has no effect.
func (h Hooks) checkpoint(tx *barn.Tx, m barn.Meta, p Checkpoints) (CheckpointResult, error) {
	res := CheckpointResult{Refused: make([]string, len(p.Runs))}
	for i := range p.Runs {
		var err error
		if res.Refused[i], err = h.checkpointOne(tx, m, &p.Runs[i]); err != nil {
			return res, err
		}
	}
	return res, nil
}

func (h Hooks) checkpointOne(tx *barn.Tx, m barn.Meta, c *Checkpoint) (refused string, err error) {
	spec, st, err := h.tables.Run(tx, "commit checkpoint", c.Run)
	if errs.KindOf(err) == errs.NotFound || err == nil && (spec.Stream == nil || st.Final()) {
		return "the run has ended", nil
	}
	if err != nil {
		return "", err
	}
	stream, err := openStream(tx, spec.Herd, spec.Name)
	s := &stream.value
	if err != nil || s.Run != c.Run {
		return "the run has not started", err
	}
	if !s.Hold.Active(m.Time) {
		s.Hold = model.Hold{}
	} else if s.Hold.Commits {
		return heldMessage, nil
	}
	changed := false // whether the run's State must be written
	for region, epoch := range mapsx.Sorted(c.Epochs) {
		r := &st.Regions[region]
		if r.Epoch != epoch || r.Phase != model.RegionPlaced && r.Phase != model.RegionRunning {
			return fmt.Sprintf("region %d is %s at epoch %d", region, r.Phase, r.Epoch), nil
		}
		// Reset the retry count only if the attempt has made progress. An attempt that has merely restarted may
		// still fail for the same reason as the previous one.
		if r.Retries > 0 && (region > 0 || slices.ContainsFunc(c.Reports, func(r checkpoint.Report) bool { return len(r.Counts) > 0 })) {
			r.Retries, changed = 0, true
		}
	}
	previous := s.Stream
	previous.Outputs, previous.Counts = nil, maps.Clone(s.Counts)
	if err := applyCheckpoint(s, m, spec, c); err != nil {
		return err.Error(), nil
	}
	version := versionOf(spec)
	if len(c.Reports) > 0 && (version != s.Version || s.Plan.Digest == "") {
		if err := recordPlan(tx, &s.Stream, spec); err != nil {
			return "", err
		}
	}
	if len(c.Reports) > 0 && version != s.Version {
		s.Version = version
		if previous.N > 0 {
			if err := keepForRollback(tx, m.Time, spec, previous); err != nil {
				return "", err
			}
		}
	}
	stored, err := h.storeOutputs(tx, m, spec, &st, s)
	if err == nil && len(c.Lineage) > 0 && h.Committed != nil {
		s.Lineage, err = m.Time, h.replaceLineage(tx, m, c.Run, c.Lineage)
	}
	if err == nil && (changed || stored) {
		err = barn.Put(tx, model.StatePrefix+c.Run, st)
	}
	return "", cmp.Or(err, stream.save(tx, m.Time, s.Blobs()))
}

// applyCheckpoint applies receipts and reports to a stream.
func applyCheckpoint(s *model.Stream, m barn.Meta, spec *model.Spec, c *Checkpoint) error {
	for _, r := range c.Receipts {
		if next := s.Stream.Next(r.Block); next == nil || next.Number != r.Number {
			continue
		}
		if err := s.MarkPublished(m.Time, r); err != nil {
			return err
		}
		s.Progress.AddCount(r.Block, r.Refused)
		if r.DeadLetters != nil {
			s.Progress.AddCount(r.DeadLetters.Block, checkpoint.Count{In: r.DeadLetters.Rows, Out: r.DeadLetters.Rows, Bytes: r.DeadLetters.Size})
		}
	}
	for _, r := range c.Refusals {
		s.Reopen(r.Checkpoint, r.Sinks...)
	}
	if len(c.Reports) == 0 {
		return nil
	}
	if err := s.Commit(m.Time, spec.Stream.Layout.States, c.Reports); err != nil {
		return err
	}
	s.Recent, s.Quality, s.Progress.N, s.Progress.Time = c.Recent, c.Quality, s.N, s.Time
	for _, r := range c.Reports {
		for block, n := range r.Counts {
			s.Progress.AddCount(block, n)
		}
	}
	return nil
}

func (h Hooks) replaceLineage(tx *barn.Tx, m barn.Meta, run string, record json.RawMessage) error {
	if h.Forget != nil {
		if err := h.Forget(tx, run); err != nil {
			return err
		}
	}
	return h.Committed(tx, m, record)
}

// storeOutputs publishes the outputs that are stored in the cluster, by appending their committed parts to the run's
// outputs.
func (h Hooks) storeOutputs(tx *barn.Tx, m barn.Meta, spec *model.Spec, st *model.State, s *model.Stream) (stored bool, err error) {
	for _, block := range spec.Stream.Stored {
		for next := s.Stream.Next(block); next != nil; next = s.Stream.Next(block) {
			out := outputOf(spec, st, block)
			for _, p := range next.Parts {
				out.Parts = append(slices.Clip(out.Parts), model.Part{Block: block, Rows: p.Rows, Bytes: p.Size, Digest: p.Digest, Header: p.Header, Added: m.Time.Unix()})
				err = cmp.Or(err, artifacts.Adopt(tx, m.Time, p.Digest, p.Size, spec.Herd, spec.ID))
			}
			if err == nil && h.Stored != nil {
				err = h.Stored(tx, m, spec, []model.Output{{Block: block, URI: out.URI, Parts: out.Parts[len(out.Parts)-len(next.Parts):]}})
			}
			if err = cmp.Or(err, s.MarkPublished(m.Time, checkpoint.Receipt{Block: block, Number: next.Number})); err != nil {
				return false, err
			}
			stored = true
		}
	}
	return stored, nil
}

func outputOf(spec *model.Spec, st *model.State, block string) *model.Output {
	index := slices.IndexFunc(st.Outputs, func(o model.Output) bool { return o.Block == block })
	if index < 0 {
		sink := spec.Sinks[slices.IndexFunc(spec.Sinks, func(s model.Sink) bool { return s.Block == block })]
		index, st.Outputs = len(st.Outputs), append(st.Outputs, model.Output{Block: block, URI: sink.URI})
	}
	return &st.Outputs[index]
}

// JoinPartsRequest is the payload of CmdJoinParts. It replaces adjacent parts of a live run's output with one merged part, or
// deletes them if New is empty.
type JoinPartsRequest struct {
	Run   string       `json:"run"`
	Block string       `json:"block"`
	At    int          `json:"at"`
	Old   []model.Part `json:"old"`
	New   []model.Part `json:"new,omitempty"`
}

func (h Hooks) joinParts(tx *barn.Tx, m barn.Meta, p JoinPartsRequest) (none, error) {
	const op = "join parts"
	spec, st, err := h.tables.Run(tx, op, p.Run)
	if err != nil {
		return none{}, err
	}
	if stream, err := openStream(tx, spec.Herd, spec.Name); err != nil {
		return none{}, err
	} else if stream.value.Hold.Active(m.Time) {
		return none{}, errs.E(errs.Conflict, op, heldMessage)
	}
	out := outputOf(spec, &st, p.Block)
	end := p.At + len(p.Old)
	if st.Final() || end > len(out.Parts) || !slices.Equal(out.Parts[p.At:end], p.Old) {
		return none{}, errs.E(errs.Conflict, op, "output %s of run %s has changed", p.Block, p.Run)
	}
	out.Parts = slices.Concat(out.Parts[:p.At], p.New, out.Parts[end:])
	for _, part := range p.New {
		err = cmp.Or(err, artifacts.Adopt(tx, m.Time, part.Digest, part.Bytes, spec.Herd, spec.ID))
	}
	for _, part := range p.Old {
		if !slices.ContainsFunc(st.Outputs, func(o model.Output) bool { return st.HasOutput(o.Block, part.Digest) }) {
			artifacts.Unref(tx, part.Digest, spec.ID)
		}
	}
	refInputs(tx, spec)
	for _, part := range p.Old {
		err = cmp.Or(err, artifacts.Drop(tx, part.Digest))
	}
	return none{}, cmp.Or(err, barn.Put(tx, model.StatePrefix+p.Run, st))
}
