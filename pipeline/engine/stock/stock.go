// Package stock provides the built-in engine's Program, which supports every format and runs plans that have no Go
// steps.
package stock

import (
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/execstep"
	"github.com/runink/runink/pipeline/format/formats"
)

// Program returns the Program of the built-in engine.
func Program() engine.Program { return engine.Program{Formats: formats.All, External: execstep.Bind} }
