package kafka

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// batchOf builds a batch of messages whose values are their offsets.
func batchOf(first int64, n int, producer int64, attributes int16) []byte {
	b := kmsg.NewRecordBatch()
	b.FirstOffset, b.Magic, b.Attributes, b.LastOffsetDelta = first, 2, attributes, int32(n-1)
	b.ProducerID, b.NumRecords = producer, int32(n)
	for i := range n {
		r := kbin.AppendVarlong([]byte{0}, 0)
		r = kbin.AppendVarint(r, int32(i))
		r = kbin.AppendVarintBytes(r, nil)
		r = kbin.AppendVarintBytes(r, fmt.Append(nil, first+int64(i)))
		r = kbin.AppendVarint(r, 0)
		b.Records = append(kbin.AppendVarint(b.Records, int32(len(r))), r...)
	}
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[batchHeaderSize-4:], uint32(len(out)-batchHeaderSize))
	binary.BigEndian.PutUint32(out[crcAt:], crc32.Checksum(out[checksummedAt:], castagnoli))
	return out
}

// Producer 7 has three transactions, and only the second is aborted. The last batch is truncated.
func TestAbortedBatches(t *testing.T) {
	resp := &kmsg.FetchResponseTopicPartition{AbortedTransactions: []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 7, FirstOffset: 3}}}
	for _, b := range [][]byte{
		batchOf(0, 2, 7, attrTransactional), batchOf(2, 1, 7, attrTransactional|attrControl), batchOf(3, 2, 7, attrTransactional), batchOf(5, 1, 8, attrTransactional), batchOf(6, 1, 7, 0),
		batchOf(7, 1, 7, attrTransactional|attrControl), batchOf(8, 2, 7, attrTransactional),
	} {
		resp.RecordBatches = append(resp.RecordBatches, b...)
	}
	resp.RecordBatches = append(resp.RecordBatches, batchOf(10, 2, 7, 0)[:70]...)
	var got []string
	if err := newBatchReader().readResponse(resp, func(m *kgo.Record) error {
		got = append(got, string(m.Value))
		return nil
	}); err != nil || strings.Join(got, " ") != "0 1 5 6 8 9" {
		t.Errorf("messages = %v, %v; want 0 1 5 6 8 9", got, err)
	}
	if offset := nextOffset(resp.RecordBatches, 0); offset != 10 {
		t.Errorf("nextOffset() = %d, want 10", offset)
	}
	resp.RecordBatches[70]++
	if err := newBatchReader().readResponse(resp, func(*kgo.Record) error { return nil }); err == nil {
		t.Error("a corrupt batch was accepted")
	}
}

func FuzzBatches(f *testing.F) {
	f.Add(batchOf(0, 3, 7, 0))
	f.Add(batchOf(0, 1, 7, 2)) // claims snappy compression but is not compressed
	f.Add(batchOf(0, 1, 7, attrTransactional|attrControl))
	f.Fuzz(func(t *testing.T, text []byte) {
		if batch, _ := cutBatch(text); batch != nil { // fix the checksum, or no record would be decoded
			binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[checksummedAt:], castagnoli))
		}
		a := &kmsg.FetchResponseTopicPartition{RecordBatches: text}
		// An error is fine. The only requirement is that no input causes a panic.
		_ = newBatchReader().readResponse(a, func(*kgo.Record) error { return nil })
		nextOffset(text, 0)
	})
}
