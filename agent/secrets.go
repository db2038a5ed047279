package agent

import (
	"context"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/redact"
	"github.com/runink/runink/internal/slicechan"
)

// HideSecrets implements workload.Attempt.
func (t *attempt) HideSecrets(values map[string][]byte) {
	t.secretsMu.Lock()
	defer t.secretsMu.Unlock()
	t.secrets = redact.New(values)
}

// deliveredSecrets returns the secrets that the slice has received. They are never on disk, so an agent that has adopted the
// slice asks the leader for them, and waits for the answer. If it gets none, the result hides all text.
func (t *attempt) deliveredSecrets(ctx context.Context) *redact.Secrets {
	t.secretsMu.Lock()
	defer t.secretsMu.Unlock()
	if t.secrets != nil {
		return t.secrets
	}
	run, slice, epoch := t.Key()
	req := &apiv1.SliceGrantRequest{Key: &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch}}
	err := t.a.node.Retry(ctx, t.log, "request secrets", func(ctx context.Context) error {
		grant, err := apiv1.NewAgentServiceClient(t.a.cfg.API).SliceGrant(ctx, req)
		t.secrets = redact.New(grant.GetSecrets())
		return err
	})
	if err != nil {
		t.log.Warn("cannot learn the slice's secrets, so its further log and messages are hidden", "err", err)
		t.secrets = redact.Unknown()
	}
	return t.secrets
}

// removeSecrets cleans the texts of a message that the slice's own code or an external system may have written.
func (t *attempt) removeSecrets(ctx context.Context, up *slicechan.Up) {
	if !t.hasSecrets {
		return
	}
	clean := func(text *string) {
		if *text != "" {
			*text = t.deliveredSecrets(ctx).From(*text)
		}
	}
	cleanCounts := func(counts map[string]slicechan.Count) {
		for block, c := range counts {
			clean(&c.TopReason)
			counts[block] = c
		}
	}
	if up.Fail != nil {
		clean(&up.Fail.Message)
		clean(&up.Fail.Hint)
	}
	if up.Progress != nil {
		cleanCounts(up.Progress.Counts)
	}
	if up.Done != nil {
		cleanCounts(up.Done.Counts)
	}
	if up.Update != nil {
		cleanUpdate(up.Update, clean)
	}
}

func cleanUpdate(update *slicechan.StreamUpdate, clean func(*string)) {
	if status := update.Status; status != nil {
		clean(&status.Problem)
		for i := range status.Sources {
			clean(&status.Sources[i].Problem)
		}
	}
	if report := update.Report; report != nil {
		for block, c := range report.Counts {
			clean(&c.TopReason)
			report.Counts[block] = c
		}
	}
}
