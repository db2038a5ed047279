"""Tests the client against the runink command. With $RUNINK_TEST_HERD, the work runs on the cluster."""

import datetime
import decimal
import os
import tempfile
import unittest
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import runink

HERD = os.environ.get("RUNINK_TEST_HERD")

PIPELINE = """@param("least", type=int)
Scenario: Large numbers

@source("file://in.csv")

@step("filter", where="n >= ${least}")

@sink("file://large.parquet")

@sink("file://parts/{n}.csv", name=parts)

@dlq("file://rejected.jsonl")
"""


class ClientTest(unittest.TestCase):
    def test_query_keeps_values(self) -> None:
        rows = {"n": [2**62 + 1, None], "s": ["", None], "d": [decimal.Decimal("0.10"), None], "l": [[1, 2], []]}
        self.assertEqual(runink.sql("-- all\nSELECT * FROM t", {"t": pa.table(rows)}, herd=HERD).to_pydict(), rows)

    def test_empty_result_has_columns(self) -> None:
        self.assertEqual(runink.sql("SELECT n FROM t WHERE n > 1", {"t": {"n": [1]}}).to_pydict(), {"n": []})

    def test_parameters_keep_types(self) -> None:
        noon = datetime.datetime(2026, 1, 1, 12, tzinfo=datetime.timezone.utc)
        params: dict[str, runink.Param] = {"s": "007", "n": 7, "f": 0.5, "b": True, "t": noon}
        params |= {"d": noon.date(), "m": decimal.Decimal("1E-8"), "z": None, "i": datetime.timedelta(days=-1.5)}
        query = "SELECT " + ", ".join(f"${{{name}}} AS {name}" for name in params)
        self.assertEqual(runink.sql(query, params=params, herd=HERD).to_pylist(), [params])

    def test_parameters_from_libraries(self) -> None:
        params: dict[str, Any] = {"a": np.int64(1), "b": pa.scalar("2"), "c": pd.NaT}
        table = runink.sql("SELECT ${a} AS a, ${b} AS b, ${c} AS c", params=params)
        self.assertEqual(table.to_pylist(), [{"a": 1, "b": "2", "c": None}])

    def test_data_frames(self) -> None:
        frame = pd.DataFrame({"n": [1, 1, 2, 1]})
        for table, row in [
            (frame[frame.n == 1], {"n": 1}),
            (frame[:1].rename_axis("id"), {"id": 0, "n": 1}),
            (frame[:1].set_index("n", drop=False), {"n": 1}),
            (pd.DataFrame({"month": [pd.Period("2026-01")]}), {"month": "2026-01"}),
        ]:
            with self.subTest(row):
                self.assertEqual(runink.sql("SELECT DISTINCT * FROM t", {"t": table}).to_pylist(), [row])

    def test_outputs_keep_types(self) -> None:
        rows = {"k": ["1", "2"], "s": ["1.10", "NA"], "t": ["2026-01-01"] * 2, "d": [decimal.Decimal("0.10"), None]}
        rows["b"] = [b"\xff\0", b""]
        sinks = ['a.csv"', 'b.tsv"', 'c.dat", format=jsonl', 'd/k={k}/d.parquet", hive_partitioning=true', 'e.json"']
        blocks = [f'@sink("file://{sink}, name={sink[0]})' for sink in sinks]
        with tempfile.TemporaryDirectory() as folder:
            with pa.ipc.new_file(f"{folder}/in.arrow", pa.table(rows).schema) as writer:
                writer.write(pa.table(rows))
            pipeline = Path(folder, "copy.dsl")
            pipeline.write_text("\n\n".join(['@source("file://in.arrow")', *blocks, '@dlq("file://bad.jsonl")']))
            run = runink.run(pipeline, herd=HERD)
            for sink in sinks:
                with self.subTest(sink):
                    self.assertEqual(run.table(sink[0]).to_pydict(), rows)
            if not HERD:
                runink.run(pipeline)
                for sink in sinks:
                    with self.assertRaisesRegex(runink.Error, "has changed since the run"):
                        run.table(sink[0])

    def test_binary_columns(self) -> None:
        rows = {"b": [b"\0\xff", None], "l": [[b"", None], None], "s": ["\\x00", ""]}
        for query in "SELECT * FROM t", "SELECT t.* FROM t JOIN t u USING (s) ORDER BY s DESC":
            self.assertEqual(runink.sql(query, {"t": rows}).to_pydict(), rows)

    def test_binary_parameters(self) -> None:
        values: list[Any] = [b"", bytearray(b"\\x41"), np.bytes_(b"\xff\0a")]
        tables = {"t": {"b": np.array(list(map(bytes, values)))}}
        for value in values:
            table = runink.sql("SELECT ${p} AS p FROM t WHERE b = ${p}", tables, params={"p": value}, herd=HERD)
            self.assertEqual(table.to_pydict(), {"p": [bytes(value)]})

    def test_binary_that_looks_like_text(self) -> None:
        rows = {"b": ["é".encode()] * 1001, "late": [b"a"] * 1000 + [b"\xff"], "l": [[b"\\x41"]] * 1001}
        with tempfile.TemporaryDirectory() as folder:
            pq.write_table(pa.table(rows), file := f"{folder}/t.parquet")
            table = runink.sql("SELECT length(b) AS n, l[1] AS e FROM t WHERE late <> 'a'", {"t": file}, herd=HERD)
            self.assertEqual(table.to_pydict(), {"n": [2], "e": [b"\\x41"]})
            table = runink.sql(f"SELECT DISTINCT upper(b) AS b FROM read('{file}', types => ARRAY['b=string'])")
            self.assertEqual(table.to_pydict(), {"b": ["É"]})

    def test_binary_expressions(self) -> None:
        rows = {"b": [b"a", b"\xff\0", None], "l": [[b"a"], [b""], None], "s": ["p", "q", "r"]}
        expected = {
            "b = 'a'": [True, False, None],
            r"b IN ('\xFF\x00', 'c')": [False, True, None],
            "b > ${p}": [False, True, None],
            "b::text": [r"\x61", r"\xff00", None],
            "coalesce(b, 'x')": [b"a", b"\xff\0", b"x"],
            "CASE WHEN s = 'p' THEN b END": [b"a", None, None],
            "b || s::bytea": [b"ap", b"\xff\0q", None],
            "octet_length(b)": [1, 2, None],
            "md5(b) = md5('a')": [True, False, None],
            "l[1]": [b"a", b"", None],
            "'a'::blob": [b"a"] * 3,
        }
        table = runink.sql(f"SELECT {', '.join(expected)} FROM t", {"t": rows}, params={"p": r"\x61"})
        self.assertEqual({e: table[i].to_pylist() for i, e in enumerate(expected)}, expected)
        for refused in "coalesce(b, s)", "b LIKE 'a%'", "substring(b, 1, 1)":
            with self.assertRaisesRegex(runink.Error, "not defined for binary"):
                runink.sql(f"SELECT {refused} FROM t", {"t": rows})

    def test_lists_of_nested_values(self) -> None:
        rows = {"structs": [[{"a": 1}]], "lists": [[[1], []]], "deep": [[[{"a": 1}]]]}
        self.assertEqual(runink.sql("SELECT * FROM t", {"t": rows}).to_pydict(), rows)

    def test_names_that_differ_in_case(self) -> None:
        table = runink.sql("SELECT X, x, t.X + 1 AS y FROM t ORDER BY X", {"t": {"X": [2, 1], "x": [7, 8]}})
        self.assertEqual([c.to_pylist() for c in table.columns], [[1, 2], [8, 7], [2, 3]])

    def test_ordered_categories(self) -> None:
        sizes = pd.Categorical(["mid", None, "high", "<low"], ["<low", "mid", "unused", "high"], ordered=True)
        frame = pd.DataFrame({"c": sizes, "bin": pd.cut([7, 7, 20, 1], [0, 5, 10, 50])})
        for query, values in {
            "SELECT c FROM t ORDER BY c": ["<low", "mid", "high", None],
            "SELECT DISTINCT bin FROM t ORDER BY 1 DESC": ["(10, 50]", "(5, 10]", "(0, 5]"],
            "SELECT c FROM t WHERE c > 'unused'": ["high"],
            "SELECT max(c) || string_agg(c, '' ORDER BY c) || max(c::text) FROM t": ["high<lowmidhighmid"],
            "SELECT max(c) OVER (ORDER BY c) FROM t ORDER BY 1 LIMIT 3": ["<low", "mid", "high"],
            "SELECT c FROM t WHERE c > ANY (SELECT c FROM t) ORDER BY c": ["mid", "high"],
            "SELECT c FROM empty ORDER BY c": [],
        }.items():
            with self.subTest(query):
                self.assertEqual(runink.sql(query, {"t": frame, "empty": frame[:0]})[0].to_pylist(), values)
        with self.assertRaisesRegex(runink.Error, "ordered categories"):
            runink.sql("SELECT c FROM t WHERE c > 'typo'", {"t": frame})

    def test_files_of_other_runs(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "large.dsl").write_text(PIPELINE)
            Path(folder, "parts").mkdir()
            Path(folder, "parts", "9.csv").write_text("n\n9\n")
            runs = []
            for rows in [1, 2], [2, 3], [4]:
                Path(folder, "in.csv").write_text("n\n" + "".join(f"{n}\n" for n in rows))
                runs.append(runink.run(Path(folder, "large.dsl"), params={"least": 0}))
                self.assertEqual(runs[-1].table("parts")["n"].to_pylist(), rows)
            for replaced in runs[:-1]:
                with self.assertRaisesRegex(runink.Error, "has changed since the run"):
                    replaced.table("parts")

    def test_explain(self) -> None:
        self.assertEqual(runink.sql("EXPLAIN SELECT 1").column_names, ["plan"])

    def test_failure(self) -> None:
        with self.assertRaisesRegex(runink.Error, "nowhere"):
            runink.sql("SELECT * FROM nowhere")

    def test_pipeline(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "in.csv").write_text("n\n1\n2\n3\n")
            Path(folder, "large.dsl").write_text(PIPELINE)
            run = runink.run(Path(folder, "large.dsl"), params={"least": 2}, herd=HERD)
            self.assertEqual(run.table("large").to_pydict(), {"n": [2, 3]})
            self.assertEqual(run.table("parts").to_pydict(), {"n": [2, 3]})
            self.assertEqual(len(run.table("rejected")), 0)
            with self.assertRaisesRegex(runink.Error, "no output 'small'"):
                run.table("small")
