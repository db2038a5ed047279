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
	for again, began := 0, time.Now(); ; again++ {
		err := call()
		wait, ok := r.Wait(again, time.Since(began))
		if !ok || !passes(err) {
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
