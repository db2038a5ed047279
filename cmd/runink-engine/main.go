// Command runink-engine runs plans that need no Go code of their own: every step is built
// in. A bundle without a binary is served by it, in a slice and on a laptop. It opens no edge
// between nodes and knows CSV and JSON only: runink-engine-net knows every format.
//
// There are two engines because gRPC doubles the cost of a start, and Parquet more than doubles the size of the
// program.
package main

import (
	"os"

	"github.com/runink/runink/pipeline/runtime"
)

func main() {
	os.Exit(runtime.Main(runtime.Bundle{}))
}
