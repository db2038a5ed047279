package slicechan

// ScriptEnd describes how the script of a batch job exited.
type ScriptEnd struct {
	Code     int32 `json:"code,omitempty"`
	Signal   int32 `json:"signal,omitempty"`
	TimedOut bool  `json:"timed_out,omitempty"`
	Ended    int64 `json:"ended,omitempty"` // in Unix nanoseconds
}

// Signal is a signal to deliver to a batch job's script, its steps, or both. The agent may resend it. Seq increases
// with each new signal.
type Signal struct {
	Seq    uint64 `json:"seq"`
	Number int32  `json:"number"`
	Script bool   `json:"script,omitempty"`
	Steps  bool   `json:"steps,omitempty"`
}

// JobDown is the subset of Down that a batch job reads. encoding/json analyses every type that a message can
// contain, and for the full Down and Up that would take a noticeable share of a short job's run time.
type JobDown struct {
	Hello     *Hello   `json:"hello"`
	Ack       uint64   `json:"ack"`
	Signals   []Signal `json:"signals"`
	TimeLimit *int64   `json:"time_limit"`
	Suspended bool     `json:"suspended"`
}

// JobUp is the subset of Up that a batch job writes.
type JobUp struct {
	Seq  uint64   `json:"seq"`
	Done *JobDone `json:"done,omitempty"`
	Fail *Fail    `json:"fail,omitempty"`
}

// JobDone is the subset of Done that a batch job writes.
type JobDone struct {
	Script *ScriptEnd `json:"script"`
}
