package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Byte offsets within a record batch. https://kafka.apache.org/documentation/#recordbatch
const (
	batchHeaderSize   = 12 // the base offset and the length of the rest of the batch
	magicAt           = 16
	crcAt             = 17
	checksummedAt     = 21
	lastOffsetDeltaAt = 23 // the last message's offset relative to the first
)

// Attribute bits of a record batch.
const (
	attrCompression   = 0x07
	attrAppendTime    = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
)

// cutBatch returns the first batch and the remaining bytes. It returns nil if the batch is incomplete, because
// brokers may truncate the last batch of a response.
func cutBatch(batches []byte) (batch, rest []byte) {
	if len(batches) < lastOffsetDeltaAt+4 {
		return nil, nil
	}
	size := int(int32(binary.BigEndian.Uint32(batches[batchHeaderSize-4:])))
	if size < lastOffsetDeltaAt+4-batchHeaderSize || len(batches) < batchHeaderSize+size {
		return nil, nil
	}
	return batches[:batchHeaderSize+size], batches[batchHeaderSize+size:]
}

// nextOffset returns the offset after the last complete batch. If no batch is complete, it returns offset unchanged.
func nextOffset(batches []byte, offset int64) int64 {
	for {
		batch, rest := cutBatch(batches)
		if batch == nil {
			return offset
		}
		last := int64(binary.BigEndian.Uint64(batch))
		if isV2Batch(batch) { // in older formats, the offset field already holds the last offset
			last += int64(int32(binary.BigEndian.Uint32(batch[lastOffsetDeltaAt:])))
		}
		offset, batches = max(offset, last+1), rest
	}
}

// isV2Batch reports whether a batch has the format that brokers have written since Kafka 0.11.
func isV2Batch(batch []byte) bool { return batch[magicAt] == 2 }

// batchReader decodes record batches. It reuses its buffers, so a message is valid only until the next batch is
// decoded.
type batchReader struct {
	decompress kgo.Decompressor
	buf        []byte
	message    kgo.Record
}

func newBatchReader() *batchReader {
	u := &batchReader{}
	u.decompress = kgo.DefaultDecompressor(u)
	return u
}

var _ kgo.PoolDecompressBytes = (*batchReader)(nil)

// GetDecompressBytes implements kgo.PoolDecompressBytes.
func (u *batchReader) GetDecompressBytes([]byte, kgo.CompressionCodecType) []byte { return u.buf }

// PutDecompressBytes implements kgo.PoolDecompressBytes.
func (u *batchReader) PutDecompressBytes([]byte) {}

// readResponse calls f with each message in a partition's fetch response, skipping messages of aborted transactions.
func (u *batchReader) readResponse(resp *kmsg.FetchResponseTopicPartition, f func(*kgo.Record) error) error {
	aborted := map[int64][]int64{} // first offsets of aborted transactions, by producer ID
	for _, t := range resp.AbortedTransactions {
		aborted[t.ProducerID] = append(aborted[t.ProducerID], t.FirstOffset)
	}
	for _, offsets := range aborted {
		slices.Sort(offsets)
	}
	u.message.Partition = resp.Partition
	for batches := resp.RecordBatches; ; {
		batch, rest := cutBatch(batches)
		if batch == nil {
			return nil
		}
		batches = rest
		if !isV2Batch(batch) {
			if err := readLegacyBatch(resp.Partition, batch, f); err != nil {
				return err
			}
			continue
		}
		var b kmsg.RecordBatch
		if err := b.ReadFrom(batch); err != nil {
			return fmt.Errorf("decode record batch: %w", err)
		}
		if crc32.Checksum(batch[checksummedAt:], castagnoli) != binary.BigEndian.Uint32(batch[crcAt:]) {
			return fmt.Errorf("the batch at offset %d is corrupt: checksum mismatch", b.FirstOffset)
		}
		offsets := aborted[b.ProducerID]
		isAborted := b.Attributes&attrTransactional != 0 && len(offsets) > 0 && offsets[0] <= b.FirstOffset
		switch {
		case b.Attributes&attrControl != 0:
			if isAborted { // this control batch ends the transaction
				aborted[b.ProducerID] = offsets[1:]
			}
		case !isAborted:
			if err := u.readBatch(&b, f); err != nil {
				return err
			}
		}
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// readLegacyBatch uses the client library to decode a batch in an older format.
func readLegacyBatch(partition int32, batch []byte, f func(*kgo.Record) error) error {
	resp := &kmsg.FetchResponseTopicPartition{Partition: partition, RecordBatches: batch}
	fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Partition: partition}, resp, kgo.DefaultDecompressor(), nil)
	for _, m := range fetched.Records {
		if err := f(m); err != nil {
			return err
		}
	}
	return fetched.Err
}

var errMalformedMessage = errors.New("malformed message")

// readBatch calls f with each message in a batch.
func (u *batchReader) readBatch(b *kmsg.RecordBatch, f func(*kgo.Record) error) error {
	data := b.Records
	if codec := b.Attributes & attrCompression; codec != 0 {
		var err error
		if data, err = u.decompress.Decompress(data, kgo.CompressionCodecType(codec)); err != nil {
			return fmt.Errorf("decompress the batch at offset %d: %w", b.FirstOffset, err)
		}
		u.buf = data[:0]
	}
	records := kbin.Reader{Src: data}
	m := &u.message
	m.LeaderEpoch, m.ProducerID = b.PartitionLeaderEpoch, b.ProducerID
	for range b.NumRecords {
		r := kbin.Reader{Src: records.Span(int(records.Varint()))}
		r.Int8() // record attributes, which are unused
		m.Timestamp = time.UnixMilli(b.FirstTimestamp + r.Varlong())
		if b.Attributes&attrAppendTime != 0 {
			m.Timestamp = time.UnixMilli(b.MaxTimestamp)
		}
		m.Offset = b.FirstOffset + int64(r.Varint())
		m.Key, m.Value, m.Headers = r.VarintBytes(), r.VarintBytes(), m.Headers[:0]
		for range r.VarintArrayLen() {
			m.Headers = append(m.Headers, kgo.RecordHeader{Key: r.VarintString(), Value: r.VarintBytes()})
			if !r.Ok() {
				break
			}
		}
		if !records.Ok() || !r.Ok() {
			return fmt.Errorf("the batch at offset %d: %w", b.FirstOffset, errMalformedMessage)
		}
		if err := f(m); err != nil {
			return err
		}
	}
	return nil
}
