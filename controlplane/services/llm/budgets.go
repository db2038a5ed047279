package llm

import (
	"context"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// ledgers are by RUN/BLOCK.
const ledgers service.Table[llmhost.Ledger] = "/llm/budget/"

type holding struct {
	Run   string        `json:"run"`
	Slice string        `json:"slice"`
	Epoch uint64        `json:"epoch"`
	Claim llmhost.Claim `json:"claim"`
}

func (s *server) claim(ctx context.Context, a *attempt, c llmhost.Claim) (*llmhost.Grant, error) {
	if _, ok := a.slice.Providers[c.Block]; !ok || min(c.Limit, c.Spent, c.Keep, c.Need, c.Want) < 0 {
		return nil, errs.E(errs.Invalid, "", "slice %s has no @llm step %q, or claims a negative amount", a.slice.Name, c.Block)
	}
	g := &llmhost.Grant{}
	return g, s.h.Propose(ctx, cmdHold, holding{a.key.GetRun(), a.key.GetSlice(), a.key.GetEpoch(), c}, "", g)
}

func hold(tx *barn.Tx, _ barn.Meta, h holding) (llmhost.Grant, error) {
	key := h.Run + "/" + h.Claim.Block
	l, _, err := ledgers.Get(tx, key)
	if err != nil {
		return llmhost.Grant{}, err
	}
	g := l.Hold(h.Slice, h.Epoch, h.Claim)
	return g, ledgers.Put(tx, key, l)
}

func (s *server) sweepLedgers(ctx context.Context) error {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	var over []string
	v.Range(string(ledgers), func(key string, _ barn.Value) bool {
		key = strings.TrimPrefix(key, string(ledgers))
		run, _, _ := strings.Cut(key, "/")
		if _, live := v.Get(model.LivePrefix + run); !live {
			over = append(over, key)
		}
		return true
	})
	for some := range slices.Chunk(over, keysPerEntry) {
		if err := s.h.ProposeAs(ctx, principal, cmdCloseLedgers, some, "", nil); err != nil {
			return err
		}
	}
	return nil
}

func closeLedgers(tx *barn.Tx, _ barn.Meta, keys []string) (any, error) {
	for _, key := range keys {
		ledgers.Delete(tx, key)
	}
	return nil, nil
}
