package artifacts

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// How often the background work runs that no event causes.
const (
	pullRetry    = 5 * time.Second
	collectEvery = 5 * time.Minute
	checkEvery   = 10 * time.Minute
)

// checkAtOnce is how many registered blobs are looked for on the disk every checkEvery.
const checkAtOnce = 4096

// pull copies a blob from another control node to this one.
//
// Errors: NotFound only if every other control node said that it has none. A node that
// cannot be asked may have one, and a replica that is not in the group as it knows it does
// not know whom to ask.
func (s *Store) pull(ctx context.Context, digest string) error {
	const op = "pull blob"
	members := s.cfg.Members()
	unsure := !slices.Contains(members, s.cfg.Node)
	for _, i := range rand.Perm(len(members)) {
		if members[i] == s.cfg.Node {
			continue
		}
		conn, err := s.cfg.Peer(members[i])
		if err == nil {
			if err = s.pullFrom(ctx, conn, digest); err == nil {
				return nil
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if apiCode(err) != notFound {
			unsure = true
			s.log.Debug("blob not pulled", "digest", digest, "from", members[i], "err", err)
		}
	}
	if unsure {
		return errs.E(errs.Unavailable, op, "no control node that answers holds a copy of %s", digest).WithHint("try again when all control nodes are up")
	}
	return errs.E(errs.NotFound, op, "no control node holds a copy of %s", digest)
}

func (s *Store) pullFrom(ctx context.Context, conn grpc.ClientConnInterface, digest string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	at := s.disk.received(digest, "")
	down, err := apiv1.NewArtifactServiceClient(conn).Download(ctx, &apiv1.DownloadBlobRequest{Digest: digest, Offset: at, Local: true})
	if err != nil {
		return err
	}
	first, err := down.Recv()
	if err != nil {
		return err
	}
	pending := first.Data
	return s.receive(ctx, incoming{digest: digest, size: first.Size, offset: at, registered: true}, func() ([]byte, error) {
		if len(pending) > 0 {
			d := pending
			pending = nil
			return d, nil
		}
		m, err := down.Recv()
		if err != nil {
			return nil, err
		}
		return m.Data, nil
	})
}

// Run keeps this node's copies equal to what is registered, until ctx ends: it pulls what
// it lacks and removes what was forgotten.
func (s *Store) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.sweepOften(ctx) })
	g.Go(func() error {
		for ctx.Err() == nil {
			if err := s.reconcile(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	return g.Wait()
}

// reconcile compares all files with all records once, and then follows events until it has missed some.
func (s *Store) reconcile(ctx context.Context) error {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	if err := s.doubtStrays(v); err != nil {
		s.log.Warn("blob files not listed", "err", err)
	}
	left := map[string]bool{}
	v.Range(blobPrefix, func(key string, _ barn.Value) bool {
		s.fetch(ctx, strings.TrimPrefix(key, blobPrefix), left)
		return ctx.Err() == nil
	})
	err = s.follow(ctx, v.Cursor(), left)
	if errors.Is(err, barn.ErrCompacted) {
		return nil
	}
	return err
}

// fetch pulls a blob that is registered still and is not here. left has those that could not be pulled.
func (s *Store) fetch(ctx context.Context, digest string, left map[string]bool) {
	delete(left, digest)
	if _, ok, err := s.Held(digest); err != nil || ok {
		return
	}
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err == nil && registeredIn(v, digest) {
		err = s.pull(ctx, digest)
	}
	if err != nil {
		left[digest] = true
		s.log.Debug("blob not pulled yet", "digest", digest, "err", err)
	}
}

// follow applies events, trying again what is left.
func (s *Store) follow(ctx context.Context, from barn.Cursor, left map[string]bool) error {
	w, err := s.cfg.Barn.Watch(ctx, blobPrefix, from)
	if err != nil {
		return err
	}
	retryAt, checkAt, checked := time.Now().Add(s.scaled(pullRetry)), time.Now().Add(s.scaled(checkEvery)), ""
	for {
		until := checkAt
		if len(left) > 0 && retryAt.Before(until) {
			until = retryAt
		}
		wctx, cancel := context.WithDeadline(ctx, until)
		evs, _, err := w.Next(wctx)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if time.Now().After(retryAt) {
			for _, digest := range slices.Sorted(maps.Keys(left)) {
				s.fetch(ctx, digest, left)
			}
			retryAt = time.Now().Add(s.scaled(pullRetry))
		}
		for _, e := range evs {
			s.changed(ctx, e, left)
		}
		if time.Now().After(checkAt) {
			if checked, err = s.check(ctx, checked, left); err != nil {
				return err
			}
			checkAt = time.Now().Add(s.scaled(checkEvery))
		}
	}
}

func (s *Store) changed(ctx context.Context, e barn.Event, left map[string]bool) {
	digest := strings.TrimPrefix(e.Key, blobPrefix)
	s.adopted(digest)
	if e.Deleted {
		delete(left, digest)
		s.disk.doubts.keep(digest, s.passingFor())
		return
	}
	s.fetch(ctx, digest, left)
}

// check looks for the files of the next registered blobs after a digest, and returns where to go on. It also removes
// uploads that nobody finished. An upload's age is its file's: if the clock was set meanwhile, it begins again.
func (s *Store) check(ctx context.Context, after string, left map[string]bool) (next string, err error) {
	if err := s.disk.sweepPartial(time.Now().Add(-s.cfg.Grace)); err != nil {
		s.log.Warn("unfinished uploads not removed", "err", err)
	}
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return "", err
	}
	n := 0
	v.RangeFrom(blobPrefix+after, blobsEnd, func(key string, _ barn.Value) bool {
		digest := strings.TrimPrefix(key, blobPrefix)
		if n++; n > checkAtOnce {
			next = digest
			return false
		}
		s.fetch(ctx, digest, left)
		return true
	})
	return next, nil
}

// Collect, which the leader runs until ctx ends, forgets blobs that nothing refers to.
func (s *Store) Collect(ctx context.Context) error {
	for {
		select {
		case <-time.After(s.scaled(collectEvery)):
		case <-ctx.Done():
			return nil
		}
		if err := s.CollectOnce(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("blobs not collected", "err", err)
		}
	}
}

// forgetAtOnce bounds one entry.
const forgetAtOnce = 1000

// CollectOnce forgets the blobs that nothing refers to and that were registered longer ago
// than the grace period, as far as this process knows: what was registered before its first
// call is that much younger. The files go when each replica sees the entry.
func (s *Store) CollectOnce(ctx context.Context) error {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	s.ages.mark(v.Index(), time.Now())
	cmd := forgetting{Upto: s.ages.upto(time.Now(), s.cfg.Grace)}
	v.Range(blobPrefix, func(key string, _ barn.Value) bool {
		if digest := strings.TrimPrefix(key, blobPrefix); garbage(v, digest, cmd.Upto) {
			cmd.Digests = append(cmd.Digests, digest)
		}
		return len(cmd.Digests) < forgetAtOnce
	})
	if len(cmd.Digests) == 0 {
		return nil
	}
	payload, err := json.Marshal(cmd)
	if err != nil {
		return errs.E(errs.Internal, "forget blobs", "%w", err)
	}
	_, err = s.cfg.Barn.Propose(ctx, barn.Command{
		Kind: CmdForget, Version: 2, Payload: payload, Principal: "system:artifacts", Time: time.Now(), Essential: true,
	})
	return err
}
