package checkpoint

import "time"

// Round collects the requests and reports for the next checkpoint from the slices of one attempt. It exists only in
// the coordinator's memory. If the coordinator fails, the slices resend everything to the next one.
type Round struct {
	slices              []string
	requested           uint64
	cut                 uint64
	reports             map[string]*Report
	storeTimeCheckpoint uint64 // the checkpoint that storeTime was computed for
	storeTime           time.Duration
}

// NewRound returns a Round for the named slices.
func NewRound(slices []string) *Round { return &Round{slices: slices, reports: map[string]*Report{}} }

// Request records that a slice has requested checkpoint n.
func (r *Round) Request(n uint64) { r.requested = max(r.requested, n) }

// AddReport records a slice's report. The cut may have been ordered by an earlier coordinator.
func (r *Round) AddReport(report *Report) { r.reports[report.Slice] = report }

// Withdraw discards a report whose blobs may have been garbage-collected. The cut is not cancelled: the reporting
// slice has already made the cut, so the other slices must make it too.
func (r *Round) Withdraw(report *Report) {
	delete(r.reports, report.Slice)
	r.cut = max(r.cut, report.N)
}

// Cut returns the number of the latest checkpoint for which the slices must make a cut.
func (r *Round) Cut(s *Stream, now time.Time) uint64 {
	wanted := r.requested > s.N || s.SeeksCorrection()
	for _, o := range s.Outputs {
		wanted = wanted || o.due(now)
	}
	if wanted && !s.Finished && s.Blocked() == "" || len(r.Reported(s)) > 0 {
		r.cut = s.N + 1
	}
	return max(r.cut, s.N)
}

// Reported returns the reports received so far for the next checkpoint, in slice order.
func (r *Round) Reported(s *Stream) (reports []Report) {
	for _, name := range r.slices {
		if report := r.reports[name]; report != nil && report.N == s.N+1 {
			reports = append(reports, *report)
		}
	}
	return reports
}

// Missing returns the slices that have not yet reported the next checkpoint.
func (r *Round) Missing(s *Stream) (names []string) {
	for _, name := range r.slices {
		if report := r.reports[name]; report == nil || report.N != s.N+1 {
			names = append(names, name)
		}
	}
	return names
}

// StoreTime returns the longest time that any slice took to store its blobs for the last checkpoint.
func (r *Round) StoreTime(s *Stream) time.Duration {
	if r.storeTimeCheckpoint != s.N {
		r.storeTimeCheckpoint, r.storeTime = s.N, 0
		for _, report := range r.reports {
			r.storeTime = max(r.storeTime, report.StoreTime)
		}
	}
	return r.storeTime
}
