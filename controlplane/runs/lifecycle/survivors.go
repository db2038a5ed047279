package lifecycle

import (
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/slicechan"
)

// Workers hold the finished work of a divided run. If its coordinator or another of its homes dies, the running workers
// survive for the next attempt, which takes them over. In every other case, the entry that stops or ends the attempt
// also stops its workers. A worker has no parts, and accepts tasks only from the latest coordinator that has reached it.

// stopWorkers tells all workers of the run to stop.
func (a *runAttempts) stopWorkers() error {
	return a.stopWorkersExcept(func(*model.NamedSlice) bool { return false })
}

func (a *runAttempts) stopWorkersExcept(survives func(*model.NamedSlice) bool) error {
	if a.st.Scaling == nil {
		return nil
	}
	workers, err := a.tables.Workers(a.tx, a.run)
	for i := 0; i < len(workers) && err == nil; i++ {
		if !survives(&workers[i]) {
			err = a.stopWorker(workers[i], model.StopReleased)
		}
	}
	return err
}

// releaseWorkers stops the workers of a region whose attempt ends, except for survivors if it may have any. A worker
// that has not started holds nothing, and its assignment would lack a coordinator.
func (a *runAttempts) releaseWorkers(region int, maySurvive bool) error {
	if a.st.Scaling == nil {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil || region != spec.ScalingRegion() {
		return err
	}
	maySurvive = maySurvive && spec.SavesWork(a.st.Scaling, a.tx.StateVersion())
	return a.stopWorkersExcept(func(w *model.NamedSlice) bool { return maySurvive && w.Phase == model.SliceRunning })
}

// continuesWork reports whether the next attempt of a region should adopt the work of the one that has ended. It does
// not after a failure that a slice has reported itself, such as a changed source, or before a backoff. The last attempt
// also starts afresh, in case the saved work is what has ended the others.
func continuesWork(r *model.RegionState, ended []model.NamedSlice) bool {
	if cause := causeOf(ended); cause != nil && cause.Exit.Kind != "" && !slicechan.IsPeerFailure(cause.Exit.Kind) {
		return false
	}
	return r.Phase == model.RegionPending && r.Retries < MaxRetries
}
