package llm

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// ledgers holds the budget spending of each step in a run, keyed by RUN/BLOCK.
const ledgers barn.Table[llmhost.Ledger] = "/llm/budget/"

// allowances holds the spending of each step whose budget applies per time period instead of per run, keyed by
// HERD/PIPELINE/BLOCK.
const allowances barn.Table[llmhost.Allowance] = "/llm/allowance/"

type allowPayload struct {
	Key     string        `json:"key"`
	Attempt string        `json:"attempt"`
	Claim   llmhost.Claim `json:"claim"`
}

type holdPayload struct {
	Run   string        `json:"run"`
	Slice string        `json:"slice"`
	Epoch uint64        `json:"epoch"`
	Claim llmhost.Claim `json:"claim"`
}

func (s *server) claim(ctx context.Context, a *attempt, c llmhost.Claim) (*llmhost.Grant, error) {
	if _, ok := a.slice.Providers[c.Block]; !ok || min(c.Limit, c.Spent, c.Keep, c.Need, c.Want, int64(c.Per)) < 0 {
		return nil, errs.E(errs.Invalid, "", "slice %s has no @llm step %q, or the claim has a negative amount", a.slice.Name, c.Block)
	}
	g := &llmhost.Grant{}
	if c.Per > 0 {
		p := allowPayload{a.herd + "/" + a.pipeline + "/" + c.Block, fmt.Sprint(a.key.GetRun(), "/", a.key.GetEpoch()), c}
		return g, s.h.Propose(ctx, cmdAllow, p, "", g)
	}
	return g, s.h.Propose(ctx, cmdHold, holdPayload{a.key.GetRun(), a.key.GetSlice(), a.key.GetEpoch(), c}, "", g)
}

func holdBudget(tx *barn.Tx, _ barn.Meta, h holdPayload) (llmhost.Grant, error) {
	key := h.Run + "/" + h.Claim.Block
	l, _, err := ledgers.Get(tx, key)
	if err != nil {
		return llmhost.Grant{}, err
	}
	g := l.Hold(h.Slice, h.Epoch, h.Claim)
	return g, ledgers.Put(tx, key, l)
}

func holdAllowance(tx *barn.Tx, m barn.Meta, p allowPayload) (llmhost.Grant, error) {
	a, _, err := allowances.Get(tx, p.Key)
	if err != nil || p.Claim.Per <= 0 {
		return llmhost.Grant{}, err
	}
	g := a.Hold(m.Time, p.Attempt, p.Claim)
	return g, allowances.Put(tx, p.Key, a)
}

// expiredAllowances returns the keys of the allowances whose period has ended.
func expiredAllowances(r barn.Reader, now time.Time) ([]string, error) {
	var keys []string
	for key := range barn.Names(r, string(allowances)) {
		a, _, err := allowances.Get(r, key)
		if err != nil {
			return keys, err
		}
		if a.PeriodEnd.Before(now) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

func closeAllowances(tx *barn.Tx, m barn.Meta, _ struct{}) (any, error) {
	keys, err := expiredAllowances(tx, m.Time)
	for _, key := range keys {
		allowances.Delete(tx, key)
	}
	return nil, err
}

func (s *server) sweepLedgers(ctx context.Context) error {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	var finished []string
	for key := range barn.Names(v, string(ledgers)) {
		run, _, _ := strings.Cut(key, "/")
		if _, live := v.Get(model.LivePrefix + run); !live {
			finished = append(finished, key)
		}
	}
	for chunk := range slices.Chunk(finished, keysPerEntry) {
		if err := s.h.ProposeAs(ctx, principal, cmdCloseLedgers, chunk, "", nil); err != nil {
			return err
		}
	}
	if ended, err := expiredAllowances(v, time.Now()); err != nil || len(ended) == 0 {
		return err
	}
	return s.h.ProposeAs(ctx, principal, cmdCloseAllowances, struct{}{}, "", nil)
}

func closeLedgers(tx *barn.Tx, _ barn.Meta, keys []string) (any, error) {
	for _, key := range keys {
		ledgers.Delete(tx, key)
	}
	return nil, nil
}
