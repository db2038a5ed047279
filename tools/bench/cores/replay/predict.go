package replay

import "time"

// Prediction is the expected run time of a process with one core for each worker.
type Prediction struct {
	Duration time.Duration
	// Recorded is the CPU time of the tasks, and Total is that of the process. Both exclude the recording itself.
	Recorded, Total time.Duration
}

// Predict replays what r has recorded. The CPU time outside of tasks, which is mostly the collector's, is spread over all
// cores.
func Predict(r *Recorder) (Prediction, error) {
	main, total := r.finish(), processTime()-time.Duration(r.overhead.Load())
	result, err := Run(main, r.workers)
	background := max(total-result.Work, 0) / time.Duration(r.workers)
	return Prediction{Duration: result.Duration + background, Recorded: result.Work, Total: total}, err
}
