// Says prints where it runs. It is the only program of a system.
package main

import (
	"fmt"
	"os"
	"runtime"
)

func main() { fmt.Println(runtime.GOARCH, "on", os.Getenv("SLURMD_NODENAME")) }
