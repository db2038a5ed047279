package plan

import "slices"

// Schedule specifies when a cluster runs the pipeline automatically. It is compiled from @schedule.
type Schedule struct {
	Times   string `json:"times"`          // cron expression (see package calendar); may be empty if On is not
	Zone    string `json:"zone,omitempty"` // IANA time zone name; empty means UTC
	Missed  string `json:"missed"`         // run or skip
	Overlap string `json:"overlap"`        // wait, skip or allow
	// On holds the sorted names of the managed tables whose commits start a run.
	On []string `json:"on,omitempty"`
}

// Policies for a scheduled time at which no control node was able to start the run.
const (
	MissedRun  = "run" // run once afterwards, for the most recent missed time
	MissedSkip = "skip"
)

// Policies for a scheduled time at which the previous run has not finished.
const (
	OverlapWait  = "wait" // start when the previous run finishes; at most one run waits
	OverlapSkip  = "skip"
	OverlapAllow = "allow" // let both run concurrently
)

// Scheduled is the name of the parameter that receives a run's scheduled time. The parameter's type is time.
const Scheduled = "scheduled"

// HasScheduledParam reports whether the pipeline declares the Scheduled parameter.
func (p *Plan) HasScheduledParam() bool {
	return slices.ContainsFunc(p.Params, func(d Param) bool { return d.Name == Scheduled && d.Type == "time" })
}
