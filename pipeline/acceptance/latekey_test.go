package acceptance

import (
	"strings"
	"testing"
)

func TestKeyBehindTheSampleIsNamed(t *testing.T) {
	dir := t.TempDir()
	row := `{"note":"` + strings.Repeat("x", 1<<10) + `"}` + "\n"
	write(t, dir, "in.jsonl", strings.Repeat(row, 9<<10)+`{"Note":"a"}`+"\n"+`{"note":"b","coupon":"SPRING"}`+"\n")
	got := run(t, dir, copyOf("in.jsonl", ""))
	if got.err != nil || strings.Count(got.notes, "is left out") != 1 || !strings.Contains(got.notes, `column "coupon" is left out`) {
		t.Errorf("the run says %q, %v", got.notes, got.err)
	}
}
