// Command exampletickets is the surroundings of examples/tickets. It trains the example's model and serves it by the
// chat protocol. With -serve it does only that; otherwise it also starts a cluster and runs the example.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

func main() {
	s := &show{out: os.Stdout}
	flag.StringVar(&s.example, "example", "examples/tickets", "the example's folder")
	flag.StringVar(&s.runink, "runink", "bin/runink", "the program runink")
	address := flag.String("serve", "", "only serve the model, at this `HOST:PORT`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if *address != "" {
		err = withModel(s.example, *address, func(url string) error {
			fmt.Printf("export %s=%s\n", urlVariable, url)
			<-ctx.Done()
			return nil
		})
	} else {
		err = s.run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

// urlVariable gives the address of the example's provider, local.
const urlVariable = "RUNINK_LLM_LOCAL_URL"

// withModel serves the example's model while use runs.
func withModel(example, address string, use func(url string) error) error {
	m, err := train(filepath.Join(example, "data", "training.csv"))
	if err != nil {
		return fmt.Errorf("train the model: %w", err)
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: m.handler(), ReadHeaderTimeout: time.Minute}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	err = errors.Join(use("http://"+l.Addr().String()+"/v1"), server.Close())
	if failed := <-ended; !errors.Is(failed, http.ErrServerClosed) {
		return errors.Join(err, failed)
	}
	return err
}
