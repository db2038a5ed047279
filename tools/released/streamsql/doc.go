// Package streamsql tests streaming SQL against the plans, checkpoints and results that releases made. It contains
// only tests.
//
// A stream resumes with the plan of its checkpoint, so the engine must keep running every expression that a release has
// generated. The stored pipelines therefore use every function, operator, cast and type as an aggregate's argument, a group
// key and a join key, on a stream and on a changing table.
package streamsql
