package scheduler

// Terms holds a run's scheduling options, which are the attributes that Policy needs. The methods accept a nil
// receiver, because a pipeline submitted before state version 3 has no Terms.
type Terms struct {
	User        string `json:"user"`
	Partition   string `json:"partition,omitempty"`
	QOS         string `json:"qos,omitempty"`
	Reservation string `json:"reservation,omitempty"`
	CPUs        int64  `json:"cpus"`            // for a job, counted by its partition's rules; for a pipeline, rounded up
	Limit       int64  `json:"limit,omitempty"` // time limit in seconds; 0 means unlimited
	Nice        int64  `json:"nice,omitempty"`

	// PartitionQOS is a second QOS whose limits apply to a job. It differs from QOS, and requires state version 5.
	PartitionQOS string `json:"partition_qos,omitempty"`

	// Switches limits the number of leaf switches above a job's nodes; 0 means no limit. A Queue lifts the limit
	// SwitchWait seconds after it first fails to place the job.
	Switches   int   `json:"switches,omitempty"`
	SwitchWait int64 `json:"switch_wait,omitempty"`

	// Pipeline is false for a batch job. Each slice of a job gets its own node, and the slices must be in descending
	// order of size. A pipeline's slices share nodes as their constraints allow.
	Pipeline  bool `json:"pipeline,omitempty"`
	NoPreempt bool `json:"no_preempt,omitempty"` // never preempted, regardless of its QOS
}

func (t *Terms) isJob() bool { return t != nil && !t.Pipeline }

// usesBackfill reports whether the run takes part in backfill and preemption. All jobs do. A pipeline without a QOS
// or a time limit only uses capacity that is already free.
func (t *Terms) usesBackfill() bool { return t != nil && (!t.Pipeline || t.QOS != "" || t.Limit > 0) }

// endTime returns the latest end time of a group that starts at start.
func (t *Terms) endTime(start int64) int64 {
	if t == nil || t.Limit == 0 || start == Never {
		return Never
	}
	return start + t.Limit
}

// noun returns the phrase that refers to the group in a summary.
func (t *Terms) noun() string {
	if t.isJob() {
		return "the job"
	}
	return "the region"
}
