// Command predict runs `runink sql` with many workers, and prints as JSON how long it would take with a core for each.
//
//	predict CORES ARGUMENT...
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/runink/runink/cmd/runink/sqlcmd"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/tools/bench/cores/replay"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "predict:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return errors.New("usage: predict CORES ARGUMENT")
	}
	cores, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	recorder := replay.NewRecorder(cores)
	parallel.Trace(recorder)
	command := sqlcmd.Root(sqlcmd.New(nil))
	command.SetArgs(append([]string{"sql"}, args[1:]...))
	command.SetOut(os.Stderr)
	if err := command.ExecuteContext(context.Background()); err != nil {
		return err
	}
	prediction, err := replay.Predict(recorder)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(prediction)
}
