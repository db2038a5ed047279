// Command runink-engine-net is runink-engine with edges between nodes, every format of files and @llm steps. To
// start it takes longer, so a node runs with it only slices that have such an edge, and plans that
// have such a file or step.
package main

import (
	"fmt"
	"os"

	"github.com/runink/runink/internal/firstrows"
	"github.com/runink/runink/pipeline/edge/grpcedge"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/llm/chat"
	"github.com/runink/runink/pipeline/runtime"
)

func main() {
	if len(os.Args) == 3 && os.Args[1] == firstrows.Command {
		if err := firstrows.Answer(os.Args[2], lookAtRows); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(runtime.Main(runtime.Bundle{For: stock.New, Network: grpcedge.Network{}, Models: chat.New}))
}
