// Command runink-sql is `runink sql` without the flags for a cluster. The runink binary has the same code, but it also
// links the API and the control plane, so it hands local queries over to this one (see package sqlexec).
package main

import (
	"os"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/cmd/runink/sqlcmd"
)

func main() {
	clibase.Main(sqlcmd.Root(sqlcmd.New(nil)), append([]string{"sql"}, os.Args[1:]...))
}
