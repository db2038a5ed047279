package pipeline

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"sync"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/pushrelay"
	"github.com/runink/runink/internal/slurm/job"
)

// dialPush connects a push:// source to the leader, which sends it the clients' requests. See package pushrelay.
func (t pipelineSlice) dialPush(ctx context.Context, key *apiv1.SliceKey, source string) (_ net.Conn, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		if err != nil {
			cancel()
		}
	}()
	leader, err := apiv1.NewPushServiceClient(t.node.API()).Receive(ctx)
	if err != nil {
		return nil, err
	}
	if err := leader.Send(&apiv1.PushReply{Key: key, Source: source}); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if _, err := leader.Recv(); err != nil {
		return nil, apiclient.FromStatus("receive pushed rows", err)
	}
	return t.servePipe(func(agentEnd *net.UnixConn) error {
		var wg sync.WaitGroup
		var sendErr error
		wg.Go(func() {
			replies := bufio.NewScanner(agentEnd)
			for sendErr == nil && replies.Scan() {
				sendErr = leader.Send(&apiv1.PushReply{Reply: bytes.Clone(replies.Bytes())})
			}
			sendErr = errors.Join(sendErr, replies.Err(), leader.CloseSend())
		})
		recvErr := job.CopyStream(leader.Recv, func(d *apiv1.PushDelivery) error {
			return json.NewEncoder(agentEnd).Encode(pushrelay.Request{ID: d.Id, Key: d.IdempotencyKey, Body: d.Rows})
		})
		cancel()
		agentEnd.Close()
		wg.Wait()
		return errors.Join(recvErr, sendErr)
	})
}
