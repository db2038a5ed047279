package llmhost

import "time"

// Allowance is the budget of a step that never ends, in the present period. It belongs to the pipeline, so that a new run
// does not renew it. One attempt uses it at a time, and one that dies keeps what it holds.
type Allowance struct {
	Unit string        `json:"unit"`
	Per  time.Duration `json:"per"`
	Ends time.Time     `json:"ends"`

	Attempt string `json:"attempt"`
	Seq     uint64 `json:"seq"`
	Held    int64  `json:"held"`
	// Others is what earlier attempts have used in this period, less what this attempt has spent in earlier periods.
	Others int64 `json:"others"`
}

// Hold decides a claim of an attempt.
func (a *Allowance) Hold(now time.Time, attempt string, c Claim) Grant {
	if attempt != a.Attempt {
		a.Attempt, a.Seq, a.Others = attempt, 0, a.Others+a.Held-c.Spent
	}
	if c.Seq >= a.Seq {
		renewed := !now.Before(a.Ends) || c.Unit != a.Unit
		if renewed {
			a.Unit, a.Others = c.Unit, -c.Spent
		}
		if renewed || c.Per != a.Per {
			a.Per, a.Ends = c.Per, now.Add(c.Per-time.Duration(now.UnixNano())%c.Per).UTC()
		}
		a.Seq, a.Held = c.Seq, c.granted(a.Others)
	}
	return Grant{Held: a.Held, Others: a.Others, Renews: a.Ends}
}
