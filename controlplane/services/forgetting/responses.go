package forgetting

import (
	"context"
	"slices"

	"github.com/runink/runink/controlplane/barn"
)

const (
	cmdEraseResponses      = "forgetting.erase_responses"
	maxResponsesPerCommand = 500
)

// eraseStoredResponses erases what Barn keeps for retries, such as a schedule with its parameters. A response does not say
// whose it is, so nothing is reported: a count would tell that another herd has the value.
func (w *sweep) eraseStoredResponses(ctx context.Context) error {
	if w.dryRun {
		return nil
	}
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	keys, err := v.FindResponses(func(text string) bool { return w.isNamedIn(text) })
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(keys, maxResponsesPerCommand) {
		if err := w.h.Propose(ctx, cmdEraseResponses, chunk, "", nil); err != nil {
			return err
		}
	}
	return nil
}

func eraseResponses(tx *barn.Tx, keys []string) error {
	for _, key := range keys {
		tx.EraseResponse(key)
	}
	return nil
}
