// Package streamsql tests streaming SQL against the plans, checkpoints and results that releases made. It contains
// only tests.
//
// A checkpoint identifies state by the text that the compiler generated for it, so any change to the translation of
// SQL can keep a stream from resuming. The stored pipelines therefore use every function, operator, cast and type as
// an aggregate's argument, a group key and a join key, on a stream and on a changing table.
package streamsql
