package tasks

import (
	"slices"

	"github.com/runink/runink/pipeline/engine"
)

// readOnce runs the stage of a source that only one task can read, and divides the rows that it has stored.
func (p *stagePlan) readOnce(read *stage) error {
	reader := &read.tasks[0]
	reader.Partitions, reader.PieceBytes = maxPartitions, max(p.shuffleTaskBytes(), 2*reader.Share.Bytes()/maxPartitions)
	divide := &stage{name: "divide the rows of " + p.info.Name}
	read.writes = slices.DeleteFunc(read.writes, func(c engine.Channel) bool {
		_, inPieces := c.Pieces()
		if inPieces && !slices.Contains(divide.writes, c) {
			divide.writes = append(divide.writes, c)
		}
		return inPieces
	})
	if err := p.await(read); err != nil {
		return err
	}
	var inputs []Input
	count := int64(1)
	for _, c := range divide.writes {
		pieces, _ := c.Pieces()
		inputs = append(inputs, Input{Channel: pieces, Parts: read.all(pieces)})
		count = max(count, (reader.result.Sizes[pieces].Bytes-1)/reader.PieceBytes+1)
	}
	reader.Partitions = int(min(count, maxPartitions)) // If a damaged output makes it read more rows, they join the last piece.
	divide.tasks = partitionTasks(engine.Task{Kind: engine.TaskPiece, Block: p.info.Block, Channels: divide.writes}, reader.Partitions, inputs...)
	return p.await(divide)
}

// mayConnect reports whether m may start another attempt of a stage that limits its connections to a source. The
// members get equal shares of them.
func (c *Coordinator) mayConnect(m *member, s *stage) bool {
	if s.maxRunning == 0 {
		return true
	}
	if s.running >= s.maxRunning {
		return false
	}
	members := 0
	for _, other := range c.usable {
		if c.accepts(other, s) {
			members++
		}
	}
	return len(m.attempts)*members < s.maxRunning
}
