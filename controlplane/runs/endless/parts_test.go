package endless

import (
	"slices"
	"testing"

	"github.com/runink/runink/controlplane/runs/model"
)

// Over three days of a part each ten seconds, an output has few parts, none spans two days, and a row is copied few times.
func TestPartsStayFew(t *testing.T) {
	const size = 100 << 10
	var parts []model.Part
	most, copied, written := 0, int64(0), int64(0)
	for second := int64(0); second < 3*secondsDay; second += 10 {
		parts, written = append(parts, model.Part{Bytes: size, Added: second}), written+size
		at, some := toJoin(parts)
		if most = max(most, len(parts)); len(some) == 0 {
			continue
		}
		whole := model.Part{Added: some[len(some)-1].Added}
		for _, p := range some {
			whole.Bytes += p.Bytes
		}
		if some[0].Added/secondsDay != whole.Added/secondsDay || whole.Bytes > largePart {
			t.Fatalf("it joins %+v", some)
		}
		parts, copied = slices.Replace(parts, at, at+len(some), whole), copied+whole.Bytes
	}
	if most > 50 || copied > 12*written {
		t.Errorf("%d parts at most, and each row is copied %d times", most, copied/written)
	}
}
