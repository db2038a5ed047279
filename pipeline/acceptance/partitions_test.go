package acceptance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

const partitionedDSL = `
    @source("file://in/shop=*/day=*/a.EXT", name="in", hive_partitioning=true) CONTRACT
    Given rows

    @sink("file://out.jsonl")
    Then they are stored

    @dlq("file://bad.jsonl")
`

// Directory names define columns in every format, with or without a contract. They take precedence over a column of
// the same name in the file.
func TestPartitions(t *testing.T) {
	dir := contractsModule(t)
	write(t, dir, "contracts/day.go", "package contracts\n\nimport \"time\"\n\ntype Sold struct {\n\tN int\n\tDay *time.Time `contract:\"layout=2006-01-02\"`\n\tShop string\n}\n")
	write(t, dir, "one.csv", "n,shop\n1,other\n2,other\n")
	write(t, dir, "two.csv", "n,shop\n3,other\n")
	pathPrefixes := []string{"in/shop=01/day=2024-05-01/a.", "in/shop=A%2FB/day=__HIVE_DEFAULT_PARTITION__/a."}
	for _, ext := range []string{"csv", "jsonl", "json", "parquet", "avro", "arrow"} {
		for i, file := range []string{"one.csv", "two.csv"} {
			if got := run(t, dir, fmt.Sprintf("@source(\"file://%s\", name=\"in\")\n\n@sink(\"file://%s%s\")\n\n@dlq(\"file://bad.jsonl\")\n", file, pathPrefixes[i], ext)); got.err != nil {
				t.Fatal(got.err)
			}
		}
		for contract, want := range map[string][]string{
			"": {
				`{"n":1,"shop":"01","day":"2024-05-01"}`, `{"n":2,"shop":"01","day":"2024-05-01"}`, `{"n":3,"shop":"A/B","day":null}`,
			},
			`@contract("contracts.Sold")`: {
				`{"n":1,"day":"2024-05-01","shop":"01"}`, `{"n":2,"day":"2024-05-01","shop":"01"}`, `{"n":3,"day":null,"shop":"A/B"}`,
			},
		} {
			got := run(t, dir, strings.NewReplacer("EXT", ext, "CONTRACT", contract).Replace(partitionedDSL))
			if got.err != nil || !slices.Equal(got.rows, want) {
				t.Errorf("%s %s: rows = %s, %v; want %s", ext, contract, got.rows, got.err, want)
			}
		}
	}
}

// A source with a contract reads directory names only with hive_partitioning=true.
func TestPartitionsOfAContractAreOptIn(t *testing.T) {
	dir := contractsModule(t)
	write(t, dir, "in/shop=01/day=2024-05-01/a.csv", "n\n1\n")
	write(t, dir, "contracts/day.go", "package contracts\n\ntype Sold struct {\n\tN int\n\tShop string\n}\n")
	dsl := strings.NewReplacer("EXT", "csv", ", hive_partitioning=true", "", "CONTRACT", `@contract("contracts.Sold")`).Replace(partitionedDSL)
	if got := run(t, dir, dsl); got.err == nil || !strings.Contains(fmt.Sprintf("%+v", got.err), `column "shop" not found`) {
		t.Errorf("with a contract: rows = %s, %v; want an error that column shop is missing", got.rows, got.err)
	}
}

// If a directory's value does not fit the column's type, the rows are rejected, as they are for a value in the file.
func TestPartitionOfAnotherType(t *testing.T) {
	dir := contractsModule(t)
	write(t, dir, "contracts/day.go", "package contracts\n\ntype Sold struct {\n\tN, Shop int\n}\n")
	for _, ext := range []string{"csv", "jsonl"} {
		text := map[string]string{"csv": "n\n%d\n", "jsonl": "{\"n\":%d}\n"}[ext]
		write(t, dir, "in/shop=12/day=1/a."+ext, fmt.Sprintf(text, 1))
		write(t, dir, "in/shop=x/day=1/a."+ext, fmt.Sprintf(text, 2))
		got := run(t, dir, strings.NewReplacer("EXT", ext, "CONTRACT", `@contract("contracts.Sold")`).Replace(partitionedDSL))
		if got.err != nil || !slices.Equal(got.rows, []string{`{"n":1,"shop":12}`}) || len(got.deadLetters) != 1 || !strings.Contains(got.deadLetters[0], `"field":"shop"`) {
			t.Errorf("%s: err = %v, rows = %s, dead letters = %s; want shop 12 kept and shop x rejected", ext, got.err, got.rows, got.deadLetters)
		}
	}
	write(t, dir, "one.csv", "n\n1\n")
	if got := run(t, dir, "@source(\"file://one.csv\", name=\"in\")\n\n@sink(\"file://in/shop=x/day=1/a.parquet\")\n\n@dlq(\"file://bad.jsonl\")\n"); got.err != nil {
		t.Fatal(got.err)
	}
	got := run(t, dir, strings.NewReplacer("EXT", "parquet", "CONTRACT", `@contract("contracts.Sold")`).Replace(partitionedDSL))
	if got.err == nil || !strings.Contains(got.err.Error(), `sets shop to "x", which is not an int`) {
		t.Errorf("parquet: error = %v, want it to report that \"x\" is not an int", got.err)
	}
}

// readPipeline returns a pipeline with SQL null semantics that reads a file without a contract, applies the steps, and
// writes the result to out.jsonl.
func readPipeline(file, sourceArgs string, steps ...string) string {
	dsl := fmt.Sprintf("@nulls(sql)\nFeature: F\n\n@source(\"file://%s\", name=\"in\"%s)\n\n", file, sourceArgs)
	for _, step := range steps {
		dsl += "@step(" + step + ")\n\n"
	}
	return dsl + "@sink(\"file://out.jsonl\")\n\n@dlq(\"file://bad.jsonl\")\n"
}

// partitionedCopy copies CSV text to a URI with partition directories.
func partitionedCopy(t *testing.T, dir, text, uri, sinkArgs string) outcome {
	t.Helper()
	write(t, dir, "rows.csv", text)
	return run(t, dir, strings.Replace(readPipeline("rows.csv", ""), `"file://out.jsonl"`, `"file://`+uri+`", name="parts"`+sinkArgs, 1))
}

var allFormats = []string{"csv", "jsonl", "json", "parquet", "avro", "arrow"}

func TestPartitionColumnsOfEveryType(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const text = "n,year,day,ok,shop,at\n1,2023,2023-05-01,true,\"\",2023-05-01T08:00:00Z\n2,2024,2024-05-01,false,,2024-05-01T09:30:00Z\n"
	for _, ext := range allFormats {
		for _, omit := range []bool{true, false} {
			t.Run(fmt.Sprint(ext, " ", omit), func(t *testing.T) {
				dir := t.TempDir()
				uri := "in/year={year}/day={day}/ok={ok}/shop={shop}/at={at}/part." + ext
				if got := partitionedCopy(t, dir, text, uri, fmt.Sprint(", hive_partitioning=", omit)); got.err != nil {
					t.Fatal(got.err)
				}
				run(t, dir, readPipeline("in/", ", hive_partitioning=true")).wantRows(t,
					`{"n":1,"year":2023,"day":"2023-05-01","ok":true,"shop":"","at":"2023-05-01T08:00:00Z"}`,
					`{"n":2,"year":2024,"day":"2024-05-01","ok":false,"shop":null,"at":"2024-05-01T09:30:00Z"}`)
				if omit {
					run(t, dir, readPipeline("in/", ", hive_partitioning=false")).wantRows(t, `{"n":1}`, `{"n":2}`)
				}
			})
		}
	}
}

func TestNullLikeStringsInDirectoryNames(t *testing.T) {
	for text, dirName := range map[string]string{"NULL": "%4EULL", "null": "%6Eull", "__HIVE_DEFAULT_PARTITION__": "%5F_HIVE_DEFAULT_PARTITION__"} {
		dir := t.TempDir()
		if got := partitionedCopy(t, dir, "n,name\n1,Ada\n2,"+text+"\n", "in/name={name}/part.parquet", ", hive_partitioning=true"); got.err != nil {
			t.Fatal(got.err)
		}
		if _, err := os.Stat(filepath.Join(dir, "in", "name="+dirName)); err != nil {
			t.Error(err)
		}
		run(t, dir, readPipeline("in/", ", hive_partitioning=true")).wantRows(t, `{"n":2,"name":"`+text+`"}`, `{"n":1,"name":"Ada"}`)
	}
}

func TestMissingValuesInDirectoryNames(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, ext := range allFormats {
		for _, tc := range []struct{ good, missing, keys, first string }{
			{"5", "NULL", "", "5"},
			{"5", "NULL", ", null=[NULL]", "5"},
			{"5.5", "nan", "", "5.5"},
			{"2024-05-01", "None", "", `"2024-05-01"`},
			{"A", "unknown", ", null=[unknown]", `"A"`},
		} {
			t.Run(ext+" "+tc.missing+tc.keys, func(t *testing.T) {
				dir := t.TempDir()
				for n, dirName := range []string{tc.good, tc.missing} {
					if got := partitionedCopy(t, dir, fmt.Sprintf("n\n%d\n", n), "in/shop="+dirName+"/part."+ext, ""); got.err != nil {
						t.Fatal(got.err)
					}
				}
				run(t, dir, readPipeline("in/", ", hive_partitioning=true"+tc.keys)).wantRows(t, `{"n":0,"shop":`+tc.first+`}`, `{"n":1,"shop":null}`)
			})
		}
	}
}

// The files for 2023 are corrupt, so a run that opens one of them fails.
func TestFiltersSkipDirectories(t *testing.T) {
	for _, ext := range []string{"parquet", "avro", "arrow", "csv.gz"} {
		dir := t.TempDir()
		if got := partitionedCopy(t, dir, "n,year,day\n1,2022,2022-01-05\n2,2024,2024-03-01\n3,2024,2024-04-01\n", "in/year={year}/day={day}/part."+ext, ", hive_partitioning=true"); got.err != nil {
			t.Fatal(got.err)
		}
		write(t, dir, "in/year=2023/day=2023-01-01/part."+ext, "\x1f\x8b\x08 damaged")
		for _, tc := range []struct {
			steps []string
			want  []string // nil if the run needs the corrupt file
		}{
			{[]string{`"filter", where="year == 2024 and n > 2"`}, []string{`{"n":3}`}},
			{[]string{`"filter", where="n > 2 and year not in [2022, 2023]"`}, []string{`{"n":3}`}},
			{[]string{`"filter", where="month(day) == 3 or year < 2023"`}, []string{`{"n":1}`, `{"n":2}`}},
			{[]string{`"derive", twice="2 * n"`, `"filter", where="twice > 0"`, `"filter", where="year % 2 == 0"`}, []string{`{"n":1}`, `{"n":2}`, `{"n":3}`}},
			{[]string{`"filter", where="year > 3000"`}, []string{""}},
			{[]string{`"filter", where="year == 2024 or n > 2"`}, nil},
			{[]string{`"derive", year="n"`, `"filter", where="year == 2"`}, nil},
			{[]string{`"limit", n=100`, `"filter", where="year == 2024"`}, nil},
		} {
			got := run(t, dir, readPipeline("in/", ", hive_partitioning=true", append(tc.steps, `"select", fields=[n]`)...))
			if (got.err != nil) != (tc.want == nil) || !slices.Equal(got.rows, tc.want) || got.err == nil && !strings.Contains(got.notes, "of 4 files, because a filter excludes") {
				t.Errorf("%s %s: err = %v, rows = %s, notes = %s; want rows %s and a note about skipped files, or an error if no rows are listed", ext, tc.steps, got.err, got.rows, got.notes, tc.want)
			}
		}
	}
}

func TestPartitionOptionOfASink(t *testing.T) {
	dir := t.TempDir()
	partitionedCopy(t, dir, "n,year\n1,2023\n", "out/{year}.parquet", ", hive_partitioning=true").wantError(t, "no directory of the form NAME={column}")
	partitionedCopy(t, dir, "year\n2023\n", "out/year={year}/a.parquet", ", hive_partitioning=true").wantError(t, "its files would have no columns")
	for dirName, want := range map[string]string{"year": "add hive_partitioning=true", "n": `lose column "n"`, "_year": "skip directories"} {
		if got := partitionedCopy(t, dir, "n,year\n1,2023\n", "out/"+dirName+"={year}/a.parquet", ""); got.err != nil || !strings.Contains(warnings(t, dir), want) {
			t.Errorf("%s: err = %v, warnings = %s; want a warning with %q", dirName, got.err, warnings(t, dir), want)
		}
	}
}

func TestDirectoryThatReplacesAColumnIsReported(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, ext := range allFormats {
		for column, noted := range map[string]bool{"year": true, "Year": true, "other": false} {
			dir := t.TempDir()
			if got := partitionedCopy(t, dir, "n,"+column+"\n1,1999\n", "in/year=2023/part."+ext, ""); got.err != nil {
				t.Fatal(got.err)
			}
			got := run(t, dir, readPipeline("in/", ", hive_partitioning=true"))
			if got.err != nil || !strings.Contains(strings.Join(got.rows, ""), "2023") || strings.Contains(got.notes, "both the file and the directory name") != noted {
				t.Errorf("%s with column %s: rows = %s, notes = %q, err = %v; want year 2023, note present = %t", ext, column, got.rows, got.notes, got.err, noted)
			}
		}
	}
}
