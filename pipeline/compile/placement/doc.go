// Package placement decides where blocks run. It fuses blocks into slices, expands @parallel into copies, groups the
// slices into regions, and checks that the copies do not change a result by reordering rows.
//
// Copies are for streams, and for the batch pipelines that tasks cannot divide. In other pipelines, @parallel only sets
// a number of workers.
//
// The same graph always gets the same slices. Unless a sink or dead-letter output has its own placement constraints,
// it runs in every slice that feeds it, so a rejected row never crosses the network.
//
// A parallel source is read by several copies of one slice. The copies read consecutive parts of the source, so
// outputs keep the source order. If the source has a connector, a separate slice lists the splits first, because all
// copies and their retries must agree on the list.
//
// The package works on typed blocks, not on the syntax tree. It never chooses nodes; the scheduler does that.
package placement
