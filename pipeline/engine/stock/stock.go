// Package stock is the program of plans without Go steps, with every format.
package stock

import (
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/format/formats"
)

// Program returns it.
func Program() engine.Program { return engine.Program{Formats: formats.All} }
