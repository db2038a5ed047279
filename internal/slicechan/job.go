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
