// Package pipeline embeds the source of the subpackages that generated pipeline binaries are built from, and the
// list of third-party modules that they require, so that `runink build` works without a checkout of this repository.
// See pipeline/gomod.
//
// To regenerate go.mod.txt and go.sum.txt, run:
//
//	go test ./pipeline/gomod -run TestModules -update
package pipeline

import "embed"

// Source contains the source files of the engine, its formats and transports, and the runtime.
//
//go:embed connect contract edge engine execstep expr format gostep lang llm local logical operator parallel planner runtime scratch spill state tabledir tasks vector
//go:embed go.mod.txt go.sum.txt
var Source embed.FS
