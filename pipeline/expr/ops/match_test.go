package ops

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"unicode"

	"pgregory.net/rapid"
)

func FuzzMatcher(f *testing.F) {
	for _, pattern := range []string{
		``, `^$`, `$^`, `a*`, `^[A-Z]{3}$`, `(?i)^k+$`, `^[^@ ]+@[^@ ]+\.[a-z]{2,}$`, `\bA`, `(?m)^b$`, `^.$`, `(?s)a.b`, `a$|^b`, `[^\x00-\x{10FFFF}]`,
		`a[ab]{12}$`, `^\pL+$`, `x{600}`,
	} {
		for _, text := range []string{"", "a", "b", "ABC", "ABCD", "a\nb", "\u212a", "\xff", "é", "ann@example.com", "abbabaabbbabababbaaab"} {
			f.Add(pattern, text)
		}
	}
	f.Fuzz(func(t *testing.T, pattern, text string) {
		if _, err := regexp.Compile(pattern); err == nil {
			checkPattern(t, pattern, text)
		}
	})
}

// checkPattern compares a Matcher and a Finder with package regexp.
func checkPattern(t rapid.TB, pattern string, texts ...string) {
	re, m := regexp.MustCompile(pattern), MustMatcher(pattern)
	f, err := NewFinder(pattern)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range texts {
		const template = "<${0}|${1}>"
		got := fmt.Sprint(m.MatchString(text), f.Find(text)) + ReplacePattern(new(error), text, f, template)
		if want := fmt.Sprint(re.MatchString(text), re.FindStringSubmatchIndex(text)) + re.ReplaceAllString(text, template); got != want {
			t.Fatalf("%q in %q: got %q, want %q", pattern, text, got, want)
		}
	}
}

func TestPatternsBeyondTheLimits(t *testing.T) {
	checkPattern(t, `b|(a+)+c`, "b"+strings.Repeat("a", 100)+"b")
	checkPattern(t, `(ab)*c`, strings.Repeat("ab", maxChoices)+"c")
	distinct := ""
	for r := range rune(200) {
		distinct += string('一' + r)
	}
	checkPattern(t, "."+distinct, "a"+distinct, "a"+distinct[:len(distinct)-3]+"龍")
}

func TestCaseAndLength(t *testing.T) {
	lower, upper := &Case{To: unicode.LowerCase}, &Case{To: unicode.UpperCase}
	rapid.Check(t, func(t *rapid.T) {
		s := strings.Join(rapid.SliceOf(rapid.OneOf(rapid.String(), rapid.SampledFrom([]string{"@AZ[`az{\x7f", "\xd0", "İıȺ\u212a"}))).Draw(t, "parts"), "")
		got := fmt.Sprintf("%s %s %d", lower.Append(nil, []byte(s)), upper.Append(nil, []byte(s)), Len(s))
		if want := fmt.Sprintf("%s %s %d", strings.ToLower(s), strings.ToUpper(s), len([]rune(s))); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

func TestMatcherAgreesWithRegexp(t *testing.T) {
	part := rapid.SampledFrom([]string{
		"a", "b", ".", "[ab]", "[^a]", "^", "$", "|", "a*", "b?", "(a|b$)+", "(^a|b)*", "[ab]{9}", "(?i:A)", "é", `\n`,
		"(?i:é)", `(\pL+)`, "(.*)", "(a*)*", "(|a)+", ".+?", `\b`, `\B`, "(?m:^)", "語",
	})
	rapid.Check(t, func(t *rapid.T) {
		var pattern string
		for _, p := range rapid.SliceOfN(part, 0, 6).Draw(t, "parts") {
			pattern += p
		}
		characters := rapid.SliceOfN(rapid.SampledFrom(strings.Split("aaabbb\néÉ語\x80\xc3", "")), 0, 20)
		checkPattern(t, pattern, rapid.SliceOfN(rapid.Map(characters, func(c []string) string { return strings.Join(c, "") }), 50, 50).Draw(t, "texts")...)
	})
}

func BenchmarkFind(b *testing.B) {
	const pattern, text = `(?i)(\pL+)@([^ ]+)`, "Пишите нам по адресу почта@example.com в любое время"
	f, err := NewFinder(pattern)
	if err != nil {
		b.Fatal(err)
	}
	for name, find := range map[string]func(string) []int{"Finder": f.Find, "regexp": f.re.FindStringSubmatchIndex} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				find(text)
			}
		})
	}
}

func BenchmarkMatch(b *testing.B) {
	const pattern, text = `^[^@ ]+@[^@ ]+\.[a-z]{2,}$`, "ann.smith@example.com"
	for name, match := range map[string]func(string) bool{"Matcher": MustMatcher(pattern).MatchString, "regexp": regexp.MustCompile(pattern).MatchString} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				match(text)
			}
		})
	}
	b.Run("build", func(b *testing.B) {
		for b.Loop() {
			MustMatcher(pattern)
		}
	})
}
