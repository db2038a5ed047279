package scheduler

// Terms is what Policy needs to know of a run. The methods take nil for a pipeline that was submitted before state
// version 3, which has no terms.
type Terms struct {
	User        string `json:"user"`
	Partition   string `json:"partition,omitempty"`
	QOS         string `json:"qos,omitempty"`
	Reservation string `json:"reservation,omitempty"`
	CPUs        int64  `json:"cpus"`            // as a job's partition counts them; of a pipeline, rounded up
	Limit       int64  `json:"limit,omitempty"` // seconds; 0: none
	Nice        int64  `json:"nice,omitempty"`

	// Pipeline is false for a batch job. Each slice of a job gets a node of its own, and the slices must be in descending
	// order of size. The slices of a pipeline share nodes as their constraints allow.
	Pipeline  bool `json:"pipeline,omitempty"`
	NoPreempt bool `json:"no_preempt,omitempty"` // whatever its QOS says
}

func (t *Terms) isJob() bool { return t != nil && !t.Pipeline }

// planned reports whether the run takes part in backfill and preemption. Other pipelines only take room that is free.
func (t *Terms) planned() bool { return t != nil && (!t.Pipeline || t.QOS != "" || t.Limit > 0) }

// ends returns when a group that starts at a time has ended at the latest.
func (t *Terms) ends(start int64) int64 {
	if t == nil || t.Limit == 0 || start == Never {
		return Never
	}
	return start + t.Limit
}

// noun names a group in a sentence.
func (t *Terms) noun() string {
	if t.isJob() {
		return "the job"
	}
	return "the region"
}
