package cache

import (
	"bytes"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// connectorCopy is a bundle's copy of a connector.
type connectorCopy struct {
	compressed [sha256.Size]byte
	path       string
	size       int64
}

// maxSharedConnector limits the compressed size of a connector that is read into memory to be recognized.
const maxSharedConnector = 16 << 20

// sharingConnectors returns the entryWriter for a bundle that will be renamed to finalDir.
//
// Most bundles have the same connectors, and decompressing one takes longer than the rest of a slice's start. Like the
// engine, a connector is therefore a hard link to the copy in the previous bundle that had it.
func (c *Cache) sharingConnectors(finalDir string) entryWriter {
	return func(root *os.Root, name string, r io.Reader, limit int64) (int64, error) {
		program, ok := strings.CutSuffix(name, ".zst")
		if !ok || filepath.Dir(name) != connectorDir {
			return writeBundleEntry(root, name, r, limit)
		}
		var head bytes.Buffer
		head.Grow(maxSharedConnector / 2) // Unused pages cost nothing, but copying to a larger buffer delays the slice.
		if _, err := head.ReadFrom(io.LimitReader(r, maxSharedConnector)); err != nil {
			return 0, err
		}
		if head.Len() == maxSharedConnector {
			return writeBundleEntry(root, name, io.MultiReader(&head, r), limit)
		}
		own := connectorCopy{compressed: sha256.Sum256(head.Bytes()), path: filepath.Join(finalDir, program)}
		latest, _ := c.connectorCopies.Load(program)
		other, _ := latest.(connectorCopy)
		own.size = other.size
		// Linking fails if that bundle has been evicted, or is still being unpacked.
		if other.compressed != own.compressed || other.size > limit || os.Link(other.path, filepath.Join(root.Name(), program)) != nil {
			var err error
			if own.size, err = writeBundleEntry(root, name, &head, limit); err != nil {
				return 0, err
			}
		}
		c.connectorCopies.Store(program, own)
		return own.size, nil
	}
}
