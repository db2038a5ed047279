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
	"github.com/runink/runink/internal/units"
)

// Resources holds the resource amounts of a node, a quota or a request. Code outside this file does not need to know
// the resource names. CPU, memory and disk are struct fields because every slice has them and placement reads them
// for every node it examines.
type Resources struct {
	MilliCPU int64 // thousandths of a CPU
	Memory   int64 // bytes
	Disk     int64 // bytes
	Named    Named `json:",omitempty"`
}

// Licence is the name prefix of resources that belong to the cluster rather than to a node.
const Licence = "licence/"

// Named holds counts of named resources, such as gpu, gpu/h100 or licence/matlab. It is a string so that Resources
// is a comparable value type. Each non-zero count is encoded as the name, a NUL and eight bytes, and the entries are
// sorted by name.
type Named string

// NamedOf converts counts to a Named.
func NamedOf(counts map[string]int64) (n Named) {
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		n = n.with(name, counts[name])
	}
	return n
}

// with appends an entry. name must sort after all names in n.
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

// All yields each name and its count, in name order.
func (n Named) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for n != "" {
			name, count, rest := n.first()
			n = rest
			if !yield(name, count) {
				return
			}
		}
	}
}

// Get returns the count for name, or 0 if it is absent.
func (n Named) Get(name string) int64 {
	for entryName, count := range n.All() {
		if entryName == name {
			return count
		}
	}
	return 0
}

// Map returns the counts as a map, or nil if there are none.
func (n Named) Map() map[string]int64 {
	if n == "" {
		return nil
	}
	return maps.Collect(n.All())
}

// MarshalJSON encodes n as an object that maps names to counts.
func (n Named) MarshalJSON() ([]byte, error) { return json.Marshal(n.Map()) }

// UnmarshalJSON decodes the output of MarshalJSON.
func (n *Named) UnmarshalJSON(data []byte) error {
	var counts map[string]int64
	if err := json.Unmarshal(data, &counts); err != nil {
		return err
	}
	for name := range counts {
		if strings.Contains(name, "\x00") {
			return fmt.Errorf("invalid resource name %.80q", name)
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
			entryName, amount, rest := n.first()
			if entryName > name {
				break
			}
			n = rest
			if entryName == name {
				count += amount
			} else {
				sum = sum.with(entryName, amount)
			}
		}
		sum = sum.with(name, count)
	}
	return sum + n
}

// ResourcesOf converts an API message, which may be nil, to Resources.
func ResourcesOf(r *v1.Resources) Resources {
	return Resources{r.GetMilliCpu(), r.GetMemory(), r.GetDisk(), NamedOf(r.GetNamed())}
}

// API converts r to its API message.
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

func (r Resources) times(n int64) Resources {
	return Resources{n * r.MilliCPU, n * r.Memory, n * r.Disk, Named("").add(r.Named, n)}
}

// All yields cpu, memory and disk, followed by r's named resources.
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

// FirstShortfall returns the name of the first resource for which r exceeds a node's free capacity, or "" if r fits. It
// ignores licences.
func (r Resources) FirstShortfall(free Resources) string {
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

// FirstLicenceShortfall returns the name of the first licence for which r exceeds free, or "" if there is none.
func (r Resources) FirstLicenceShortfall(free Resources) string {
	for name, count := range r.Named.All() {
		if strings.HasPrefix(name, Licence) && count > free.Named.Get(name) {
			return name
		}
	}
	return ""
}

// FirstOverLimit returns the name of the first resource for which r exceeds limit, or "" if there is none. A limit of 0 means
// unlimited.
func (r Resources) FirstOverLimit(limit Resources) string {
	for name, allowed := range limit.All() {
		if allowed > 0 && r.Get(name) > allowed {
			return name
		}
	}
	return ""
}

// Without returns the limit r, except for the resources that first limits.
func (r Resources) Without(first Resources) Resources {
	keep := func(name string) int64 { return r.Get(name) * int64(b2i(first.Get(name) == 0)) }
	rest := Resources{MilliCPU: keep("cpu"), Memory: keep("memory"), Disk: keep("disk")}
	for name := range r.Named.All() {
		rest.Named = rest.Named.with(name, keep(name))
	}
	return rest
}

// RaisedBy returns the limit r increased by extra. Resources that r does not limit remain unlimited.
func (r Resources) RaisedBy(extra Resources) Resources {
	increase := func(name string) int64 { return min(1, r.Get(name)) * extra.Get(name) }
	add := Resources{MilliCPU: increase("cpu"), Memory: increase("memory"), Disk: increase("disk")}
	for name := range extra.Named.All() {
		add.Named = add.Named.with(name, increase(name))
	}
	return r.Plus(add)
}

// share returns a/b in parts per million. It rounds up, and returns the maximum value instead of overflowing. If b
// is 0, the result is 0 for a = 0 and the maximum otherwise. Integer arithmetic keeps replays identical on every
// architecture.
func share(a, b int64) uint64 {
	const saturated = 1 << 40
	if a <= 0 {
		return 0
	}
	if b <= 0 {
		return saturated
	}
	hi, lo := bits.Mul64(uint64(a), Million)
	if hi >= uint64(b) {
		return saturated
	}
	q, rem := bits.Div64(hi, lo, uint64(b))
	if rem > 0 {
		q++
	}
	return min(q, saturated)
}

// dominantShare returns the highest of the CPU, memory and disk shares.
func dominantShare(used, capacity Resources) uint64 {
	return max(share(used.MilliCPU, capacity.MilliCPU), share(used.Memory, capacity.Memory), share(used.Disk, capacity.Disk))
}

// FormatAmount formats a resource quantity for display: CPUs as "1.5", bytes as "256Mi".
func FormatAmount(resource string, n int64) string {
	if resource == "cpu" {
		return strconv.FormatFloat(float64(n)/1000, 'f', -1, 64)
	}
	if resource == "memory" || resource == "disk" {
		return units.Size(n)
	}
	return strconv.FormatInt(n, 10)
}
