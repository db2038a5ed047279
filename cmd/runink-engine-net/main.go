// Command runink-engine-net is runink-engine plus edges between nodes, all file formats and @llm steps. It takes
// longer to start, so a node uses it only for slices that have such an edge, and for plans that need such a format
// or step.
package main

import (
	"fmt"
	"os"

	"github.com/runink/runink/internal/data/firstrows"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/pipeline/edge/tlslink"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/llm/chat"
	"github.com/runink/runink/pipeline/rewriter"
	"github.com/runink/runink/pipeline/runtime"
	"github.com/runink/runink/pipeline/tasks/tasknet"
)

func main() {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == firstrows.Command:
		err = firstrows.Serve(os.Args[2], previewRows)
	case len(os.Args) == 2 && os.Args[1] == rewrite.Command:
		err = rewrite.Serve(rewriter.Rewrite)
	default:
		os.Exit(runtime.Main(runtime.Bundle{Program: stock.Program(), Links: tlslink.Network{}, Tasks: tasknet.Listen, Models: chat.New}))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
