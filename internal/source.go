// Package internal embeds the source of the subpackages that generated pipeline binaries are built from, so that
// `runink build` works without a checkout of this repository. Package pipeline/gomod unpacks it.
package internal

import "embed"

// Source contains the source files of the packages that the slice runtime imports.
//
//go:embed blobdir checkpoint egress errs fault filearchive filelist fsx heap/pages lazyregexp llmhost mapsx pause plan retry running
//go:embed slicechan slicesx spell template trust/seal types units wake
//go:embed data/annotation data/csvrow data/deadletter data/logicaltype data/member data/pii data/quality data/spreadsheet data/table
var Source embed.FS
