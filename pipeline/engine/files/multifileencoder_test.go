package files

import "testing"

func TestObjectNamesHaveOnlyCharactersOfXML(t *testing.T) {
	for onDisk, want := range map[bool]string{false: "p=a%EF%BF%BE%EF%BF%BF%01/x", true: "p=a\uFFFE\uFFFF%01/x"} {
		m := &multiFileEncoder{template: []string{"p=", "p", "/x"}, onDisk: onDisk}
		if got, err := m.fileName([][]byte{nil, []byte(`"a\ufffe\uffff\u0001"`), nil}); got != want || err != nil {
			t.Errorf("on disk %v: got %q, %v; want %q", onDisk, got, err, want)
		}
	}
}
