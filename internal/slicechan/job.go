package slicechan

// ScriptEnd is how the script of a batch job ended.
type ScriptEnd struct {
	Code     int32 `json:"code,omitempty"`
	Signal   int32 `json:"signal,omitempty"`
	TimedOut bool  `json:"timed_out,omitempty"`
}

// Signal is for the script of a batch job, for its steps, or for both. The agent may repeat it; Seq grows with each new one.
type Signal struct {
	Seq    uint64 `json:"seq"`
	Number int32  `json:"number"`
	Script bool   `json:"script,omitempty"`
	Steps  bool   `json:"steps,omitempty"`
}

// JobDown has the fields of Down that a batch job reads. Package json prepares every type that a message can hold, and
// for Down and Up that is a noticeable part of a short job.
type JobDown struct {
	Hello     *Hello   `json:"hello"`
	Ack       uint64   `json:"ack"`
	Signals   []Signal `json:"signals"`
	TimeLimit *int64   `json:"time_limit"`
}

// JobUp has the fields of Up that a batch job writes.
type JobUp struct {
	Seq  uint64   `json:"seq"`
	Done *JobDone `json:"done,omitempty"`
	Fail *Fail    `json:"fail,omitempty"`
}

// JobDone has the field of Done that a batch job writes.
type JobDone struct {
	Script *ScriptEnd `json:"script"`
}
