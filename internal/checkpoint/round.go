package checkpoint

import "time"

// Round gathers what the slices of one attempt say about the next checkpoint. It is lost with its coordinator, and the
// slices say it all again to the next one.
type Round struct {
	slices  []string
	wants   uint64
	cut     uint64
	reports map[string]*Report
	stored  uint64 // the checkpoint that storing is of
	storing time.Duration
}

// NewRound returns the round of some slices.
func NewRound(slices []string) *Round { return &Round{slices: slices, reports: map[string]*Report{}} }

// Wants notes that a slice asks for a checkpoint.
func (r *Round) Wants(n uint64) { r.wants = max(r.wants, n) }

// Take notes a report. An earlier coordinator may have ordered its cut.
func (r *Round) Take(report *Report) { r.reports[report.Slice] = report }

// Withdraw takes a report back whose blobs may be gone. Its slice has cut, so the others must.
func (r *Round) Withdraw(report *Report) {
	delete(r.reports, report.Slice)
	r.cut = max(r.cut, report.N)
}

// Cut returns the last checkpoint that slices are to cut.
func (r *Round) Cut(s *Stream, now time.Time) uint64 {
	wanted := r.wants > s.N
	for _, o := range s.Outputs {
		wanted = wanted || o.due(now)
	}
	if wanted && !s.Over && s.Blocked() == "" || len(r.Reported(s)) > 0 {
		r.cut = s.N + 1
	}
	return max(r.cut, s.N)
}

// Reported returns the reports of the next checkpoint that have come, in the order of the slices.
func (r *Round) Reported(s *Stream) (reports []Report) {
	for _, name := range r.slices {
		if report := r.reports[name]; report != nil && report.N == s.N+1 {
			reports = append(reports, *report)
		}
	}
	return reports
}

// Missing returns the slices whose report of the next checkpoint has not come.
func (r *Round) Missing(s *Stream) (names []string) {
	for _, name := range r.slices {
		if report := r.reports[name]; report == nil || report.N != s.N+1 {
			names = append(names, name)
		}
	}
	return names
}

// Storing returns the longest time that a slice has taken to store its part of the last checkpoint.
func (r *Round) Storing(s *Stream) time.Duration {
	if r.stored != s.N {
		r.stored, r.storing = s.N, 0
		for _, report := range r.reports {
			r.storing = max(r.storing, report.Storing)
		}
	}
	return r.storing
}
