package plan

import (
	"net/url"
	"strings"
)

// NoPartition is what stands for a missing value in the name of a folder NAME=VALUE, as Hive and Spark write it.
const NoPartition = "__HIVE_DEFAULT_PARTITION__"

// Partition is what the name of a folder NAME=VALUE says of the rows below.
type Partition struct {
	Name, Value string
	// Null is true for NoPartition. Value is then empty.
	Null bool
}

// Partitions returns what the folders of a file's path say, in their order.
func Partitions(path string) []Partition {
	parts := strings.Split(path, "/")
	var out []Partition
	for _, folder := range parts[:len(parts)-1] {
		name, value, ok := strings.Cut(folder, "=")
		if !ok || name == "" {
			continue
		}
		p := Partition{Name: unescape(name), Value: unescape(value), Null: value == NoPartition}
		if p.Null {
			p.Value = ""
		}
		out = append(out, p)
	}
	return out
}

// unescape reads % and two hexadecimal digits as the byte that they stand for.
func unescape(s string) string {
	if plain, err := url.PathUnescape(s); err == nil {
		return plain
	}
	return s // written by a program that does not escape names
}

// IsPartitionFolder reports whether a column between these two parts of a sink's URI is the whole value of a folder
// NAME=VALUE.
func IsPartitionFolder(before, after string) bool {
	name := before[strings.LastIndexByte(before, '/')+1:]
	return len(name) > 1 && strings.IndexByte(name, '=') == len(name)-1 && strings.HasPrefix(after, "/")
}

// PartitionColumns returns the columns that a sink's URI has as the whole value of a folder NAME=VALUE.
func (b *Block) PartitionColumns() (columns []string) {
	for rest, i := b.URI, 0; i < len(b.Files); i++ {
		var before string
		before, rest, _ = strings.Cut(rest, "{"+b.Files[i]+"}")
		if IsPartitionFolder(before, rest) && (i == 0 || strings.Contains(before, "/")) {
			columns = append(columns, b.Files[i])
		}
	}
	return columns
}

// OmitsPartitionColumns reports whether a sink leaves its PartitionColumns out of its files.
func (b *Block) OmitsPartitionColumns() bool { return b.Kind == KindSink && b.How().Partitions }
