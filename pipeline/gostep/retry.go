package gostep

import (
	"errors"
	"time"

	"github.com/runink/runink/pipeline/operator"
)

// retried calls a step again, as its @retry says, while it returns an error that can pass.
func retried(s *operator.Setup, out operator.Output, call func() error) error {
	r := s.Block.Step.Retry
	if r == nil {
		return call()
	}
	began, wait := time.Now(), time.Duration(r.Backoff)
	for again := 0; ; again, wait = again+1, min(2*wait, max(time.Hour, wait)) {
		err := call()
		if again == r.Times || !passes(err) || time.Since(began)+wait > time.Duration(r.Budget) {
			return err
		}
		select {
		case <-time.After(wait):
		case <-out.Context().Done():
			return err
		}
	}
}

func passes(err error) bool {
	var temporary interface{ Temporary() bool }
	var timeout interface{ Timeout() bool }
	return errors.As(err, &temporary) && temporary.Temporary() || errors.As(err, &timeout) && timeout.Timeout()
}
