// Package topology defines the node labels that describe the network as a tree of switches. The label switch-0 names
// a node's leaf switch, switch-1 the switch above that, and so on. A node may lack the label of any level.
package topology

import (
	"strconv"
	"strings"
)

// Levels is the maximum height of the tree.
const Levels = 6

const prefix = "switch-"

// LeafLabel is the label of level 0.
const LeafLabel = prefix + "0"

// Label returns the label that names a node's switch at a level.
func Label(level int) string { return prefix + strconv.Itoa(level) }

// IsLabel reports whether key is the label of a level.
func IsLabel(key string) bool {
	level, ok := strings.CutPrefix(key, prefix)
	return ok && len(level) == 1 && level[0] >= '0' && level[0] < '0'+Levels
}

// Path holds the names of the switches above a node, by level. A missing level is empty.
type Path [Levels]string

// PathOf returns the path that a node's labels describe.
func PathOf(labels map[string]string) (p Path) {
	for level := range p {
		p[level] = labels[Label(level)]
	}
	return p
}
