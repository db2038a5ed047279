package chat

import (
	"context"
	"errors"
	"fmt"
)

// probe is a conversation without a row. A run that never ends may have no other rows that show whether a provider works.
func (a *asker) probe() []message {
	return []message{{"system", a.client.instructions}, {"user", "{}"}}
}

// awaitProvider returns when the provider has dealt with a request that is sent after the call. One request at a time tries
// that, because a failed one may be charged.
func (a *asker) awaitProvider(ctx context.Context) error {
	task, failed := a.client.task, a.number()
	select {
	case a.probing <- struct{}{}:
		defer func() { <-a.probing }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for pause := a.clock.of(firstPause); !a.provenAfter(failed); pause = min(2*pause, a.longestPause()) {
		_, err := a.send(ctx, a.probe(), pause)
		f, ok := errors.AsType[*failure](err)
		if err == nil || ok && (f.kind == badRow || f.kind == badRequest) {
			break
		}
		if ok {
			a.outages.Add(1)
			err = task.Pause.Wait(ctx, fmt.Sprintf("step %s waits for %s: %s", task.Block, a.client.name, f), max(pause, min(f.retryAfter, a.clock.of(patience))))
		}
		if err != nil {
			return err
		}
	}
	return task.Pause.Wait(ctx, "", 0)
}
