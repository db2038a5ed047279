// Package model defines what Barn stores about runs and nodes, and reads and writes it.
//
//	/run/spec/<run>               Spec: what was submitted
//	/run/state/<run>              State: of the run and its regions
//	/run/slice/<run>/<slice>      SliceState: the slice's present attempt
//	/run/live/<run>               exists until the run is final
//	/run/newest/<key>             index by submission, newest first
//	/position/…                   Position: what earlier runs of a pipeline have read
//	/placed/<node>/<run>/<slice>  Placed: an attempt that may be alive on a node
//	/herdused/<herd>              the sum of the requests of /placed
//	/job/fair/<herd>/<user>       scheduler.Usage: the past use that fair share counts, of jobs and pipelines
//	/nodestate/<node>             NodeState: session, health, capacity, drain
//	/logreceiver                  Receiver: where nodes send logs
//	/tracing                      Tracing: whether new runs are traced
//
// It decides nothing. Package lifecycle changes the tables, and everybody may read them.
package model
