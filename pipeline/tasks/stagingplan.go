package tasks

import (
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
)

// planWrites divides the records of a sink. A task in whole writes the complete files of some buckets. A task in large
// encodes a range of a bucket that is too large for one task.
func (c *Coordinator) planWrites(sink *stagedSink) (whole, large []task) {
	records := c.writersOf(sink.slice, sink.records())
	sizes := make([]int64, buckets)
	for _, p := range records {
		for i := p.From; i < p.To; i++ {
			for bucket, size := range c.stages[p.Stage].tasks[i].result.Sinks[sink.Block].Buckets {
				sizes[bucket] += size
			}
		}
	}
	var filled int64 // the bytes of the last task in whole
	for bucket, size := range sizes {
		if size == 0 {
			continue
		}
		// Chunks that are made of segments differ in size.
		if size > c.cfg.TaskBytes && sink.HasSegments && !sink.Plan.Connector.Staging.EqualChunks {
			large = append(large, c.encodeTasks(sink, records, bucket)...)
			continue
		}
		if len(whole) == 0 || filled+size > c.shuffleTaskBytes() {
			whole, filled = append(whole, task{Kind: engine.TaskWrite, Block: sink.Block}), 0
		}
		t := &whole[len(whole)-1]
		t.inputs = append(t.inputs, Input{Channel: engine.ChannelRecords.Of(len(t.inputs)), Partition: bucket, Parts: records})
		filled += size
	}
	if len(whole)+len(large) == 0 && (len(sink.Plan.Files) == 0 || sink.copy != nil) { // The sink gets a file, or its copy an archive, without rows.
		whole = []task{{Kind: engine.TaskWrite, Block: sink.Block}}
	}
	return whole, large
}

// encodeTasks divides a bucket into ranges of the tasks that have written it.
func (c *Coordinator) encodeTasks(sink *stagedSink, records dataset, bucket int) (tasks []task) {
	full := c.cfg.TaskBytes / 2
	if len(sink.Plan.Files) == 0 { // A task that reads only one output runs where that is.
		full = c.cfg.TaskBytes / 8
	}
	for _, p := range records {
		group, size := p, int64(0)
		for i := p.From; i < p.To; i++ {
			size += c.stages[p.Stage].tasks[i].result.Sinks[sink.Block].Buckets[bucket]
			group.To = i + 1
			if size < full && group.To < p.To {
				continue
			}
			if size > 0 {
				in := Input{Channel: engine.ChannelRecords.Of(0), Partition: bucket, Parts: dataset{group}}
				tasks = append(tasks, task{Kind: engine.TaskEncode, Block: sink.Block, inputs: []Input{in}})
			}
			group.From, size = group.To, 0
		}
	}
	return tasks
}

// storedSegment is a segment and the output that holds it.
type storedSegment struct {
	files.Segment
	part      Part
	partition int
}

// segmentedFile is a file that several tasks have encoded.
type segmentedFile struct {
	uri              string
	content, indexes []storedSegment
	size             int64 // of content
}

// segmentedFiles returns the files that a stage of TaskEncode has written.
func segmentedFiles(sink *stagedSink, encode *stage) (all []*segmentedFile) {
	byURI := map[string]*segmentedFile{}
	for i := range encode.tasks {
		part := Part{Stage: encode.number, Channel: engine.ChannelEncoded.Of(sink.Block), From: i, To: i + 1}
		for partition, segment := range encode.tasks[i].result.Sinks[sink.Block].Segments {
			f := byURI[segment.URI]
			if f == nil {
				f = &segmentedFile{uri: segment.URI}
				byURI[f.uri], all = f, append(all, f)
			}
			segment.URI = "" // The chunk has it.
			if segment.IsIndex {
				f.indexes = append(f.indexes, storedSegment{segment, part, partition})
				continue
			}
			f.content = append(f.content, storedSegment{segment, part, partition})
			f.size += segment.Bytes
		}
	}
	return all
}

// planUploads combines segments into chunks, and returns a task for each. The first chunk of a file starts its upload,
// so the later ones must wait for it.
func planUploads(sink *stagedSink, encode *stage) (first, later []task) {
	limits := sink.Plan.Connector.Staging
	for _, f := range segmentedFiles(sink, encode) {
		full := max(limits.MinChunkBytes, f.size/int64(limits.MaxChunks)+1)
		rest := f.content
		for number := 1; len(rest) > 0; number++ {
			n := 0
			for size := int64(0); n < len(rest) && size < full; n++ {
				size += rest[n].Bytes
			}
			t := task{Kind: engine.TaskUpload, Block: sink.Block, Chunk: &engine.ChunkPlan{URI: f.uri, Number: number, IsLast: n == len(rest)}}
			t.addSegments(rest[:n])
			if t.Chunk.IsLast {
				t.addSegments(f.indexes)
			}
			if number == 1 {
				first = append(first, t)
			} else {
				later = append(later, t)
			}
			rest = rest[n:]
		}
	}
	return first, later
}

func (t *task) addSegments(segments []storedSegment) {
	for _, s := range segments {
		t.inputs = append(t.inputs, Input{Channel: engine.ChannelEncoded.Of(len(t.inputs)), Partition: s.partition, Parts: dataset{s.part}})
		t.Chunk.Segments = append(t.Chunk.Segments, s.Segment)
	}
}
