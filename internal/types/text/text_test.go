package text_test

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/internal/types/text"
)

func TestIntegersAgreeWithStrconv(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.OneOf(
			rapid.StringMatching(`-?[1-9][0-9]{0,21}`),
			rapid.Map(rapid.Int64(), func(i int64) string { return strconv.FormatInt(i, 10) }),
			rapid.Map(rapid.Uint64(), func(i uint64) string { return strconv.FormatUint(i, 10) }),
		).Draw(t, "s")
		bits := rapid.SampledFrom([]int{8, 16, 32, 64}).Draw(t, "bits")
		i, err := text.Int([]byte(s), bits)
		wi, werr := strconv.ParseInt(s, 10, bits)
		if (err == nil) != (werr == nil) || err == nil && i != wi {
			t.Fatalf("Int(%s, %d) = %d, %v; strconv returns %d, %v", s, bits, i, err, wi, werr)
		}
		u, err := text.Uint([]byte(s), bits)
		wu, werr := strconv.ParseUint(s, 10, bits)
		if (err == nil) != (werr == nil) || err == nil && u != wu {
			t.Fatalf("Uint(%s, %d) = %d, %v; strconv returns %d, %v", s, bits, u, err, wu, werr)
		}
	})
}

func TestFloatsAgreeWithStrconv(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.OneOf(
			rapid.StringMatching(`-?(0|[1-9][0-9]{0,18})(\.[0-9]{1,20})?([eE][+-]?[0-9]{1,3})?`),
			rapid.Map(rapid.Float64(), func(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }),
		).Draw(t, "s")
		for _, bits := range []int{32, 64} {
			f, err := text.Float([]byte(s), bits)
			w, werr := strconv.ParseFloat(s, bits)
			if !json.Valid([]byte(s)) {
				werr = strconv.ErrSyntax
			}
			if (err == nil) != (werr == nil) || err == nil && math.Float64bits(f) != math.Float64bits(w) {
				t.Fatalf("Float(%s, %d) = %v, %v; strconv returns %v, %v", s, bits, f, err, w, werr)
			}
		}
	})
}

func TestNumberSyntax(t *testing.T) {
	for _, s := range []string{"", "-", "+1", "01", "-01", ".5", "5.", "1e", "1e+", "0x1", "1_0", "NaN", "Inf", " 1", "1 ", "--1"} {
		if _, err := text.Float([]byte(s), 64); err == nil {
			t.Errorf("Float(%q) succeeded, want an error", s)
		}
		if _, err := text.Int([]byte(s), 64); err == nil {
			t.Errorf("Int(%q) succeeded, want an error", s)
		}
	}
}

// Every number that the fast path accepts is also accepted by the slow path, with the same value.
func FuzzScan(f *testing.F) {
	for _, s := range []string{
		"0,", "-0}", "7", "12 ", "-120\n", "007,", "1.5,", "1.,", ".5,", "0.30,", "1e5,", "-", "-,", "999999999999999999,", "9223372036854775807,",
		"9007199254740993,", "9007199254740992.5,", "0.1234567890123456,", "12345678.12345678,", "1-2,",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, n := text.ScanInt(b); n > 0 {
			if want, err := text.Int(b[:n], 64); err != nil || want != v {
				t.Errorf("text.ScanInt(%q) = %d, %d bytes; Int returns %d, %v", b, v, n, want, err)
			}
		}
		v, n := text.ScanFloat(b)
		if n == 0 {
			return
		}
		want, err := text.Float(b[:n], 64)
		if err != nil || math.Float64bits(want) != math.Float64bits(v) {
			t.Errorf("ScanFloat(%q) = %v, %d bytes; Float returns %v, %v", b, v, n, want, err)
		}
		if n >= len(b) || strings.ContainsRune("+-.eE0123456789", rune(b[n])) {
			t.Errorf("ScanFloat(%q) stops inside a number, after %d bytes", b, n)
		}
	})
}

// The fast path must accept common numbers, because otherwise it gives no speedup.
func TestScanTakesCommonNumbers(t *testing.T) {
	for _, s := range []string{"0,", "-5,", "1750}", "123456789012345678,"} {
		if _, n := text.ScanInt([]byte(s)); n != len(s)-1 {
			t.Errorf("ScanInt(%q) length = %d, want %d", s, n, len(s)-1)
		}
	}
	for _, s := range []string{"0,", "-5,", "0.78,", "-12.375}", "1234567.25,"} {
		if _, n := text.ScanFloat([]byte(s)); n != len(s)-1 {
			t.Errorf("ScanFloat(%q) length = %d, want %d", s, n, len(s)-1)
		}
	}
}

// Every path through AppendFloat produces the same output as strconv.
func TestAppendFloatIsShortest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := rapid.OneOf(
			rapid.Float64(),
			rapid.Float64Range(-2e9, 2e9),
			rapid.Custom(func(t *rapid.T) float64 { // a short decimal, or a float next to one
				f := float64(rapid.Int64Range(-2e15, 2e15).Draw(t, "digits")) / math.Pow10(rapid.IntRange(0, 9).Draw(t, "fraction"))
				for range rapid.IntRange(0, 2).Draw(t, "steps") {
					f = math.Nextafter(f, math.Inf(1))
				}
				return f
			}),
		).Draw(t, "f")
		if abs := math.Abs(f); abs < 1e-6 && f != 0 || abs >= 1e21 {
			return // written with an exponent
		}
		if got, err := text.AppendFloat(nil, f, 64); err != nil || string(got) != strconv.FormatFloat(f, 'f', -1, 64) {
			t.Fatalf("got %s, %v; want %s", got, err, strconv.FormatFloat(f, 'f', -1, 64))
		}
	})
}

func BenchmarkAppendFloat(b *testing.B) {
	for name, divisor := range map[string]float64{"short": 100, "long": 1440} {
		b.Run(name, func(b *testing.B) {
			var buf []byte
			for i := 0; b.Loop(); i++ {
				buf, _ = text.AppendFloat(buf[:0], float64(i%100_000)/divisor, 64)
			}
		})
	}
}

func TestDurations(t *testing.T) {
	for s, want := range map[string]string{
		"1h30m": "1h30m0s", "01:30:00": "1h30m0s", "-100:00:01.5": "-100h0m1.5s", "PT1H30M": "1h30m0s", "P2DT0.25S": "48h0m0.25s", "-P1D": "-24h0m0s",
		"": "", "01:30": "", "01:60:00": "", "P": "", "PT": "", "P1M": "", "1:2:3": "", "9999999999:00:00": "", "P999999D": "",
	} {
		d, err := text.Duration([]byte(s))
		if got := d.String(); (err == nil) != (want != "") || err == nil && got != want {
			t.Errorf("Duration(%q) = %s, %v; want %q", s, got, err, want)
		}
	}
}
