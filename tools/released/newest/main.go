// Command newest prints the commit of the latest release, for scripts.
package main

import (
	"fmt"

	"github.com/runink/runink/tools/released"
)

func main() {
	fmt.Println(released.Newest())
}
