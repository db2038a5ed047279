"""Tests the client against the runink command. With $RUNINK_TEST_HERD, the work runs on the cluster."""

import datetime
import decimal
import os
import tempfile
import unittest
from pathlib import Path

import pyarrow as pa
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
        query = "SELECT " + ", ".join(f"${{{name}}} AS {name}" for name in params)
        self.assertEqual(runink.sql(query, params=params).to_pylist(), [params])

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
