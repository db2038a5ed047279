// Auction is the bin/example-auction binary, which implements `make example-auction`.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/runink/runink/tools/qemucluster/demo"
	"github.com/runink/runink/tools/servers"
)

func main() { demo.Main(run) }

func run(ctx context.Context, args []string) error {
	return demo.RunExample(ctx, demo.Auction, args, runDemo)
}

func runDemo(ctx context.Context, s *demo.Session, owner servers.Owner) (err error) {
	h, err := openHouse(ctx, owner)
	if err != nil {
		return err
	}
	env, err := s.NewTarget(ctx, h.access())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, env.Close()) }()
	first, second, err := writeVersions(s, env)
	if err != nil {
		return err
	}
	workCtx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	stopBidding, err := h.startBidding(workCtx)
	if err != nil {
		return err
	}
	for _, step := range []struct {
		do   func(context.Context, string) error
		file string
	}{{env.Start, first}, {env.Kill, first}, {env.Replace, second}} {
		if err == nil {
			err = step.do(ctx, step.file)
		}
		if err == nil {
			err = h.waitUntil(workCtx, fmt.Sprintf("max(window_start) > '%s'", time.Now().UTC().Format(time.RFC3339)))
		}
		if err == nil {
			var stored total
			stored, err = h.storedTotal(workCtx)
			s.Say("new windows are arriving: the table has %d bids", stored.bids)
		}
	}
	sent, stepErr := stopBidding()
	if err = errors.Join(err, stepErr); err == nil {
		err = h.waitUntil(workCtx, fmt.Sprintf("sum(bids) >= %d AND max(highest) > 0", sent.bids))
	}
	got, stepErr := h.storedTotal(ctx)
	if err = errors.Join(err, stepErr); err != nil || got != sent {
		return errors.Join(err, fmt.Errorf("sent %d bids totalling %d, but the table has %d totalling %d", sent.bids, sent.amount, got.bids, got.amount))
	}
	s.Say("sent %d bids totalling %d, and the table matches exactly", sent.bids, sent.amount)
	s.WaitForInterrupt(ctx)
	return nil
}

// writeVersions writes two versions of the example to the session directory: the original, and a modified pipeline
// with the same name.
func writeVersions(s *demo.Session, env demo.Target) (first, second string, err error) {
	text, err := os.ReadFile(s.Example)
	if err != nil {
		return "", "", err
	}
	srcDir, name := filepath.Split(s.Example)
	first, second = filepath.Join(s.Dir, "first", name), filepath.Join(s.Dir, "second", name)
	original := env.Rewrite(string(text))
	changed := strings.NewReplacer(`amount="sum(price)"`, `amount="sum(price)", highest="max(price)"`, "@parallel(2)", "@parallel(3)").Replace(original)
	err = errors.Join(os.CopyFS(filepath.Dir(first), os.DirFS(srcDir)), os.CopyFS(filepath.Dir(second), os.DirFS(srcDir)))
	return first, second, errors.Join(err, os.WriteFile(first, []byte(original), 0o644), os.WriteFile(second, []byte(changed), 0o644))
}
