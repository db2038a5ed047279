package engine

import (
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/vector"
)

// Some sources, such as a query, can be read only once and by one process. Their task does nothing but store the rows,
// in consecutive pieces. Each piece then becomes the output of a TaskPiece, so the following steps are divided as if
// several tasks had read the source.

// spoolReadOnce ends the stage of each such source right after the source.
func (g *graph) spoolReadOnce(sourceBytes map[string]int64) {
	readsOnce := func(t stage) bool { return t.source != nil && sourceBytes[t.source.Name] == readOnce }
	if !slices.ContainsFunc(g.stages, readsOnce) || g.whyUnsplittable() != "" {
		return
	}
	for i, t := range slices.Backward(slices.Clone(g.stages)) {
		if !readsOnce(t) {
			continue
		}
		for _, e := range slices.Backward(t.source.out) {
			if e.to != nil && !e.spooled && e.Input == 0 && e.to.Kind != plan.KindDiscard && !e.to.CountsKeys() {
				e.spooled, g.stages = true, slices.Insert(g.stages, i+1, stage{in: e})
			}
		}
	}
}

// Pieces returns the channel that a task with Task.PieceBytes writes in place of c. It has one partition for each piece.
// The result is false if c is written as usual.
func (c Channel) Pieces() (Channel, bool) {
	switch c.Kind() {
	case ChannelLeft, ChannelRight, ChannelSpool, ChannelEdge:
		return ChannelPieces.Of(int(c)), true
	}
	return c, false
}

// pieceAppender returns the function that divides the blocks of a channel into pieces.
func (t *taskRun) pieceAppender(pieces Channel) shuffle.Appender {
	write, written := t.appender(pieces), int64(0)
	return func(_ int, block []byte, size shuffle.Size) error {
		piece := min(written/t.PieceBytes, int64(t.Partitions-1))
		written += size.Bytes
		return write(int(piece), block, size)
	}
}

// copyPiece runs a TaskPiece for one of its channels.
func (t *taskRun) copyPiece(c Channel) error {
	pieces, _ := c.Pieces()
	r, err := t.open(pieces)
	if err != nil {
		return err
	}
	defer r.Close()
	var rows vector.Batch
	for write := t.appender(c); ; {
		block, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		var size shuffle.Size
		err = shuffle.EachBatch(block.Data, &rows, func([]byte) error {
			size.Add(&rows, vector.Rows(rows.Len))
			return nil
		})
		if err == nil {
			err = write(0, block.Data, size)
		}
		if r.Release(block); err != nil {
			return err
		}
	}
}
