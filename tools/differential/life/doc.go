// Package life tests sequences of local runs of one batch or streaming pipeline against a model of its target and its dead letters.
//
// After each step, every input row must be in the target, in the dead letters or in a declared discard, exactly once. The rows of
// other writers must be untouched, and a failed run must have changed neither the target nor the dead letters.
package life
