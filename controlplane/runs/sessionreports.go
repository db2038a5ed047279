package runs

import (
	"context"
	"encoding/json"
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/wake"
)

// slicesPerEntry and bytesPerEntry keep a status entry well below barn.MaxEntry. The size of one slice's report is
// limited by its channel (slicechan.MaxPacket), so a single report always fits.
const (
	slicesPerEntry = 128
	bytesPerEntry  = 384 << 10
)

// maxAcked limits the number of acknowledged exits that a session remembers. The session repeats each
// acknowledgement until the agent confirms it. If the session drops an acknowledgement because of this limit, the
// agent reports the exit again in its next Hello, and the exit is acknowledged then.
const maxAcked = 4096

// addReport merges a status report into the reports that are waiting to be recorded.
func (s *session) addReport(r *apiv1.StatusReport) {
	s.mu.Lock()
	for _, st := range r.Slices {
		k := keyOf(st)
		if old := s.pending[k]; old != nil && old.Phase == model.SliceExited {
			continue // an exit is final, regardless of the order in which reports arrive
		}
		s.pending[k] = st
	}
	s.seq = max(s.seq, r.Seq)
	s.mu.Unlock()
	wake.Up(s.reportReady)
}

// flush records the pending reports in Barn once per report interval. It uses one entry, or several if the reports
// are large. flush acknowledges a status report only after the interval has passed. This throttles the agent,
// because an agent does not send another report until the previous one is acknowledged.
func (s *session) flush(ctx context.Context) error {
	for {
		select {
		case <-s.reportReady:
		case <-ctx.Done():
			return nil
		}
		s.mu.Lock()
		all, seq := s.pending, s.seq
		s.pending = map[lifecycle.AttemptKey]*apiv1.SliceStatus{}
		s.mu.Unlock()
		if err := s.record(ctx, all); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err // the agent opens a new session and reports everything again
		}
		s.mu.Lock()
		for k, st := range all {
			if st.Phase == model.SliceExited && !s.ackedSet[k] {
				s.acked = append(s.acked, k)
				s.ackedTo++
				s.ackedSet[k] = true
				s.outbox.desired = true
			}
		}
		s.dropAcked(len(s.acked) - maxAcked)
		s.mu.Unlock()
		s.wakeWriter()
		select {
		case <-s.t.m.cfg.Clock.After(s.t.reportInterval()):
		case <-ctx.Done():
			return nil
		}
		s.mu.Lock()
		s.outbox.status = seq
		s.mu.Unlock()
		s.wakeWriter()
	}
}

// handleForgotten drops the exit acknowledgements up to the given sequence number. The agent receives that number in
// a DesiredState, and sends it back once it has cleaned up after those slices.
func (s *session) handleForgotten(ackedTo uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first := s.ackedTo - uint64(len(s.acked)) + 1; ackedTo >= first && ackedTo <= s.ackedTo {
		s.dropAcked(int(ackedTo - first + 1))
	}
}

// dropAcked drops the oldest n acknowledgements. The caller must hold mu.
func (s *session) dropAcked(n int) {
	if n <= 0 {
		return
	}
	for _, k := range s.acked[:n] {
		delete(s.ackedSet, k)
	}
	s.acked = slices.Delete(s.acked, 0, n)
}

func (s *session) record(ctx context.Context, all map[lifecycle.AttemptKey]*apiv1.SliceStatus) error {
	v, err := s.t.m.localView(ctx)
	if err != nil {
		return err
	}
	reports := make([]lifecycle.SliceReport, 0, len(all))
	for _, st := range all {
		if kept, err := s.keepProgress(v, st); err != nil {
			return err
		} else if kept {
			continue
		}
		r := fromStatus(st, v.Has(feature.FirstBrokenRows))
		if spec, ok, err := s.t.m.tables.Specs.Get(v, model.SpecPrefix+st.Run); err != nil {
			return err
		} else if ok && spec.Trace != nil {
			r.Times = nodeTimesOf(st)
		}
		reports = append(reports, r)
	}
	slices.SortFunc(reports, func(a, b lifecycle.SliceReport) int { return compareReports(&a, &b) })
	for len(reports) > 0 {
		n, err := entryBatchSize(reports)
		if err != nil {
			return err
		}
		batch := reports[:n]
		reports = reports[n:]
		if err := s.propose(ctx, lifecycle.CmdStatus, lifecycle.StatusReport{Node: s.node, Boot: s.boot, Slices: batch}); err != nil {
			return err
		}
	}
	return nil
}

// entryBatchSize returns how many of the leading reports fit into one entry. The result is at least 1.
func entryBatchSize(reports []lifecycle.SliceReport) (int, error) {
	size := 0
	for i := range reports {
		b, err := json.Marshal(&reports[i])
		if err != nil {
			return 0, errs.E(errs.Internal, "encode "+lifecycle.CmdStatus, "%w", err)
		}
		size += len(b)
		if i == slicesPerEntry || i > 0 && size > bytesPerEntry {
			return i, nil
		}
	}
	return len(reports), nil
}
