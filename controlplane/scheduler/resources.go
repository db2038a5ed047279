package scheduler

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

// Resources are the quantities of a node, a quota or a request. Nothing outside this file needs to know their names.
// The three that every slice has are fields, because placement reads them for every node that it looks at.
type Resources struct {
	MilliCPU int64 // thousandths of a CPU
	Memory   int64 // bytes
	Disk     int64 // bytes
	Named    Named `json:",omitempty"`
}

// Licence begins the names of resources that belong to the whole cluster instead of a node.
const Licence = "licence/"

// Named holds counts by name, such as gpu, gpu/h100 or licence/matlab. It is a string, so that Resources is a plain value
// that can be compared: for each count that is not zero, in the order of the names, the name, a NUL and eight bytes.
type Named string

// NamedOf returns counts as Named.
func NamedOf(counts map[string]int64) (n Named) {
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		n = n.with(name, counts[name])
	}
	return n
}

// with adds a name that sorts after all others.
func (n Named) with(name string, count int64) Named {
	if count == 0 {
		return n
	}
	return n + Named(name+"\x00") + Named(binary.BigEndian.AppendUint64(nil, uint64(count)))
}

func (n Named) first() (name string, count int64, rest Named) {
	name, tail, _ := strings.Cut(string(n), "\x00")
	return name, int64(binary.BigEndian.Uint64([]byte(tail[:8]))), Named(tail[8:])
}

// All yields the names and their counts, by name.
func (n Named) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for n != "" {
			name, count, rest := n.first()
			if n = rest; !yield(name, count) {
				return
			}
		}
	}
}

// Get returns the count of a name.
func (n Named) Get(name string) int64 {
	for have, count := range n.All() {
		if have == name {
			return count
		}
	}
	return 0
}

// Map returns the counts, or nil if there are none.
func (n Named) Map() map[string]int64 {
	if n == "" {
		return nil
	}
	return maps.Collect(n.All())
}

// MarshalJSON writes an object of names and counts.
func (n Named) MarshalJSON() ([]byte, error) { return json.Marshal(n.Map()) }

// UnmarshalJSON reads what MarshalJSON writes.
func (n *Named) UnmarshalJSON(data []byte) error {
	var counts map[string]int64
	if err := json.Unmarshal(data, &counts); err != nil {
		return err
	}
	for name := range counts {
		if strings.Contains(name, "\x00") {
			return fmt.Errorf("%.80q is not the name of a resource", name)
		}
	}
	*n = NamedOf(counts)
	return nil
}

// add returns n + factor × o.
func (n Named) add(o Named, factor int64) (sum Named) {
	if o == "" {
		return n
	}
	for name, count := range o.All() {
		count *= factor
		for n != "" {
			have, amount, rest := n.first()
			if have > name {
				break
			} else if n = rest; have == name {
				count += amount
			} else {
				sum = sum.with(have, amount)
			}
		}
		sum = sum.with(name, count)
	}
	return sum + n
}

// ResourcesOf converts from the API's message, which may be nil.
func ResourcesOf(r *v1.Resources) Resources {
	return Resources{r.GetMilliCpu(), r.GetMemory(), r.GetDisk(), NamedOf(r.GetNamed())}
}

// API converts to the API's message.
func (r Resources) API() *v1.Resources {
	return &v1.Resources{MilliCpu: r.MilliCPU, Memory: r.Memory, Disk: r.Disk, Named: r.Named.Map()}
}

// Plus returns the sum.
func (r Resources) Plus(o Resources) Resources {
	return Resources{r.MilliCPU + o.MilliCPU, r.Memory + o.Memory, r.Disk + o.Disk, r.Named.add(o.Named, 1)}
}

// Minus returns the difference.
func (r Resources) Minus(o Resources) Resources {
	return Resources{r.MilliCPU - o.MilliCPU, r.Memory - o.Memory, r.Disk - o.Disk, r.Named.add(o.Named, -1)}
}

// All yields cpu, memory, disk, and then the named resources that r has.
func (r Resources) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		if yield("cpu", r.MilliCPU) && yield("memory", r.Memory) && yield("disk", r.Disk) {
			r.Named.All()(yield)
		}
	}
}

// Get returns the amount of one resource.
func (r Resources) Get(name string) int64 {
	switch name {
	case "cpu":
		return r.MilliCPU
	case "memory":
		return r.Memory
	case "disk":
		return r.Disk
	}
	return r.Named.Get(name)
}

// Lacking names the first resource of which r asks for more than a node has free, or returns "". Licences are not counted.
func (r Resources) Lacking(free Resources) string {
	switch {
	case r.MilliCPU > max(0, free.MilliCPU):
		return "cpu"
	case r.Memory > max(0, free.Memory):
		return "memory"
	case r.Disk > max(0, free.Disk):
		return "disk"
	}
	for name, count := range r.Named.All() {
		if count > free.Named.Get(name) && !strings.HasPrefix(name, Licence) {
			return name
		}
	}
	return ""
}

// LackingLicence names the first licence of which r asks for more than is free, or returns "".
func (r Resources) LackingLicence(free Resources) string {
	for name, count := range r.Named.All() {
		if strings.HasPrefix(name, Licence) && count > free.Named.Get(name) {
			return name
		}
	}
	return ""
}

// Over names the first resource of which r is more than a limit, or returns "". A limit of 0 is none.
func (r Resources) Over(limit Resources) string {
	for name, most := range limit.All() {
		if most > 0 && r.Get(name) > most {
			return name
		}
	}
	return ""
}

// Raised returns the limit r with more added to the resources that r limits.
func (r Resources) Raised(more Resources) Resources {
	by := func(name string) int64 { return min(1, r.Get(name)) * more.Get(name) }
	add := Resources{MilliCPU: by("cpu"), Memory: by("memory"), Disk: by("disk")}
	for name := range more.Named.All() {
		add.Named = add.Named.with(name, by(name))
	}
	return r.Plus(add)
}

// share is a/b in parts per million, rounded up and saturating; of nothing, nothing is 0
// and anything is infinite. Integers keep replays equal on every architecture.
func share(a, b int64) uint64 {
	const most = 1 << 40
	if a <= 0 {
		return 0
	}
	if b <= 0 {
		return most
	}
	hi, lo := bits.Mul64(uint64(a), Million)
	if hi >= uint64(b) {
		return most
	}
	q, rem := bits.Div64(hi, lo, uint64(b))
	if rem > 0 {
		q++
	}
	return min(q, most)
}

// dominant is the greatest share of cpu, memory and disk.
func dominant(used, capacity Resources) uint64 {
	return max(share(used.MilliCPU, capacity.MilliCPU), share(used.Memory, capacity.Memory), share(used.Disk, capacity.Disk))
}

// Amount writes a quantity of a resource for people: CPUs as "1.5", bytes as "256Mi".
func Amount(resource string, n int64) string {
	if resource == "cpu" {
		return strconv.FormatFloat(float64(n)/1000, 'f', -1, 64)
	}
	for _, u := range []struct {
		size int64
		name string
	}{{1 << 40, "Ti"}, {1 << 30, "Gi"}, {1 << 20, "Mi"}, {1 << 10, "Ki"}} {
		if n >= u.size && (resource == "memory" || resource == "disk") {
			if n%u.size == 0 {
				return fmt.Sprintf("%d%s", n/u.size, u.name)
			}
			return fmt.Sprintf("%.1f%s", float64(n)/float64(u.size), u.name)
		}
	}
	return strconv.FormatInt(n, 10)
}
