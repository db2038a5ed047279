package llmhost

import "time"

// Claim asks for a part of a step's budget. Its numbers are totals of one attempt, in the budget's unit, so a claim
// can be repeated.
type Claim struct {
	Block string `json:"block"`
	Seq   uint64 `json:"seq"` // a claim that arrives after a later one changes nothing
	Limit int64  `json:"limit"`
	Spent int64  `json:"spent"`
	Keep  int64  `json:"keep"` // Spent, and the reservations of requests under way
	// The attempt gets as much as there is from Need up to Want, or else only Keep.
	Need int64 `json:"need"`
	Want int64 `json:"want"`
	// Per is the period of an Allowance, and Unit its unit.
	Per  time.Duration `json:"per,omitempty"`
	Unit string        `json:"unit,omitempty"`
}

// granted returns what the attempt may hold beside what others do.
func (c Claim) granted(others int64) int64 {
	if free := c.Limit - others; c.Need <= free {
		return max(c.Keep, min(c.Want, free))
	}
	return c.Keep
}

// Grant answers a Claim.
type Grant struct {
	Held   int64 `json:"held"`   // what the attempt may spend in all
	Others int64 `json:"others"` // what other attempts hold
	// Pending is true if another running attempt holds more than it has spent, and so may give some back.
	Pending bool `json:"pending,omitempty"`
	// Renews is when the period of an Allowance ends.
	Renews time.Time `json:"renews,omitzero"`
}

// Share is what one attempt holds of a budget.
type Share struct {
	Slice string `json:"slice"`
	Epoch uint64 `json:"epoch"`
	Seq   uint64 `json:"seq"`
	Spent int64  `json:"spent"`
	Held  int64  `json:"held"`
}

// Ledger divides the budget of one step in one run among its copies and their attempts. An attempt that dies keeps its
// share, because nobody knows how much of it the provider has charged.
type Ledger []Share

// Hold decides a claim of an attempt.
func (l *Ledger) Hold(slice string, epoch uint64, c Claim) Grant {
	newest := map[string]uint64{slice: epoch}
	for _, s := range *l {
		newest[s.Slice] = max(newest[s.Slice], s.Epoch)
	}
	var g Grant
	var own *Share
	for i, s := range *l {
		if s.Slice == slice && s.Epoch == epoch {
			own = &(*l)[i]
			continue
		}
		g.Others += s.Held
		g.Pending = g.Pending || s.Held > s.Spent && s.Epoch == newest[s.Slice]
	}
	if own == nil {
		*l = append(*l, Share{Slice: slice, Epoch: epoch})
		own = &(*l)[len(*l)-1]
	}
	if c.Seq >= own.Seq {
		own.Seq, own.Spent, own.Held = c.Seq, c.Spent, c.granted(g.Others)
	}
	g.Held = own.Held
	return g
}
