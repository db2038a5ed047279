// Package earlygc postpones garbage collection from the very start of `runink sql`.
//
// The initialization of the binary's other packages allocates enough for two collections before main runs. They would
// take a fifth of the processor time of a small query. Go initializes a package soon after its imports, so this
// package must keep its imports few. To check the order, run a query with GODEBUG=inittrace=1,gctrace=1.
package earlygc

import (
	"os"

	"github.com/runink/runink/internal/heap"
)

func init() {
	if len(os.Args) > 1 && os.Args[1] == "sql" {
		heap.Postpone()
	}
}
