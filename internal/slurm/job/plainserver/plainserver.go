// Package plainserver serves the protocol of package plain by calling the methods of a JobService.
package plainserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// readTimeout is how long a client has to send its request.
const readTimeout = time.Minute

// Server forwards requests to Jobs. As with gRPC, the peer in a call's context is the connection's remote address.
type Server struct {
	Jobs    v1.JobServiceServer
	MaxSize int // maximum size of a submission, encoded as protobuf
	// OnSettings, if set, receives each answer to a request for the cluster's settings. Calls may be concurrent.
	OnSettings func(plain.Settings)
}

// Serve handles connections until ctx is done, and then closes the listener.
func (s Server) Serve(ctx context.Context, l net.Listener) {
	var wg sync.WaitGroup
	defer wg.Wait()
	context.AfterFunc(ctx, func() { l.Close() })
	for {
		switch conn, err := l.Accept(); {
		case err == nil:
			wg.Go(func() { s.serve(ctx, conn) })
		case errors.Is(err, net.ErrClosed):
			return
		default: // out of file descriptors or memory; retry shortly, while clients wait in the listen backlog
			time.Sleep(50 * time.Millisecond)
		}
	}
}

func (s Server) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	ctx, cancel := context.WithCancel(peer.NewContext(ctx, &peer.Peer{Addr: conn.RemoteAddr()}))
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })
	timer := time.AfterFunc(readTimeout, cancel)
	req, err := s.read(conn)
	timer.Stop()
	var resp plain.Response
	if err == nil {
		go func() { // cancel the call when the client disconnects
			defer cancel()
			io.CopyN(io.Discard, conn, 2) // read two bytes, because the first may be the newline that follows the request
		}()
		resp, err = s.handle(ctx, req)
	}
	if err := apiclient.FromStatus("call the agent", err); err != nil {
		resp.Error = &plain.Error{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
	}
	if ctx.Err() == nil { // on cancellation, send no response, so that the client retries
		json.NewEncoder(conn).Encode(resp)
	}
}

// request is a plain.Request whose submission stays raw, so that protojson can decode it.
type request struct {
	plain.Request
	Submit json.RawMessage `json:"submit"`
}

func (s Server) read(conn net.Conn) (req request, err error) {
	// Allow twice MaxSize, because JSON encodes bytes as base64, which is larger than protobuf.
	in := &io.LimitedReader{R: conn, N: 2 * int64(s.MaxSize)}
	switch err := json.NewDecoder(in).Decode(&req); {
	case err == nil:
		return req, nil
	case in.N == 0:
		return req, s.tooLarge()
	default:
		return req, errs.E(errs.Invalid, "read the request", "%w", err)
	}
}

func (s Server) tooLarge() error {
	return errs.E(errs.Exhausted, "", "the script, its arguments and the environment are larger than %d bytes", s.MaxSize).
		WithHint("move data into a file, or pass fewer variables with --export")
}

func (s Server) handle(ctx context.Context, req request) (plain.Response, error) {
	switch {
	case req.Submit != nil:
		var submission v1.SubmitJobRequest
		if err := protojson.Unmarshal(req.Submit, &submission); err != nil {
			return plain.Response{}, errs.E(errs.Invalid, "read the request", "%w", err).WithHint("use an sbatch of the same release as the agent")
		}
		if proto.Size(&submission) > s.MaxSize {
			return plain.Response{}, s.tooLarge()
		}
		resp, err := s.Jobs.Submit(ctx, &submission)
		return plain.Response{ID: resp.GetId(), Notice: resp.GetNotice()}, err
	case req.Wait != nil:
		resp, err := s.Jobs.Wait(ctx, &v1.WaitForJobRequest{Id: req.Wait.ID, Seconds: req.Wait.Seconds})
		return plain.Response{End: endOf(resp.GetWorst())}, err
	case req.Cluster:
		resp, err := s.Jobs.ListPartitions(ctx, &v1.ListPartitionsRequest{Brief: true})
		if err != nil {
			return plain.Response{}, err
		}
		settings := settingsOf(resp)
		if s.OnSettings != nil {
			s.OnSettings(settings)
		}
		return plain.Response{Cluster: resp.GetCluster(), Settings: settings}, nil
	}
	return plain.Response{}, errs.E(errs.Invalid, "read the request", "expected submit, wait or cluster")
}

func endOf(j *v1.Job) *plain.End {
	if j == nil {
		return nil
	}
	end := &plain.End{Code: int(job.WaitCode(j))}
	if j.State != job.Completed && j.ExitCode == 0 {
		end.Notice = fmt.Sprintf("job %d ended as %s: %s", j.Id, j.State, cmp.Or(j.Message, j.Reason))
	}
	return end
}

func settingsOf(site *v1.ListPartitionsResponse) plain.Settings {
	return plain.Settings{
		Cluster: site.GetCluster(), Release: site.GetSlurm().GetRelease(), ForwardTo: site.GetSlurm().GetForwardTo(),
		OwnPartitions: site.GetOwnPartitions(), OwnsDefaultPartition: site.GetOwnsDefaultPartition(),
	}
}
