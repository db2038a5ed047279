package controlplane

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/runink/runink/tools/bench/measure"
)

// Checksums runs the benchmark group "checksums": the writes of the group "barn", with and without checksums and
// comparisons of the replicas.
func Checksums(ctx context.Context, b *measure.Bench) (err error) {
	var sets []*replicaSet
	for _, plain := range []bool{false, true} {
		s, startErr := startBarn(ctx, filepath.Join(b.Dir, fmt.Sprint("barn-plain-", plain)), 3, plain)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, s.stop()) }()
		sets = append(sets, s)
	}
	for _, clients := range measure.Pick(b, []int{1, 16, 256}, []int{16}) {
		var samples [2]loadSamples
		for round := range b.NumRounds(28, 1) {
			for turn := range sets {
				i := (round + turn) % len(sets) // A set's background work slows down the measurement that follows it.
				if err := samples[i].measureRound(ctx, sets[i], "write", clients, measure.Pick(b, time.Second, 300*time.Millisecond)); err != nil {
					return err
				}
			}
		}
		const peer, note = "Barn without checksums", "3 replicas, whose leader is asked for a comparison every second"
		rate := measure.Result{Name: fmt.Sprint("checksums/write/", clients), Value: measure.Median(samples[0].rate), Unit: "writes/s", Note: note}
		b.Add(rate.WithPeer(peer, measure.Median(samples[1].rate), measure.HigherIsBetter))
		cpu := measure.Result{Name: rate.Name + "/cpu", Value: measure.Median(samples[0].cpu), Unit: "µs of CPU", Note: note}
		b.Add(cpu.WithPeer(peer, measure.Median(samples[1].cpu), measure.LowerIsBetter))
	}
	return nil
}
