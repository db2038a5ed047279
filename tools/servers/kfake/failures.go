package main

import (
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// failOnce answers the first request with the given key with an error code. The request must be one of the two that
// commit offsets in a transaction.
func failOnce(c *kfake.Cluster, key, code int16) {
	c.ControlKey(key, func(request kmsg.Request) (kmsg.Response, error, bool) {
		response := request.ResponseKind()
		switch r := response.(type) {
		case *kmsg.AddOffsetsToTxnResponse:
			r.ErrorCode = code
		case *kmsg.TxnOffsetCommitResponse:
			r.Topics = []kmsg.TxnOffsetCommitResponseTopic{{Partitions: []kmsg.TxnOffsetCommitResponseTopicPartition{{ErrorCode: code}}}}
		}
		return response, nil, true
	})
}
