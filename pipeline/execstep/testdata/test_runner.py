"""Results that other engines have converted silently must fail the run or reject their row."""

import unittest
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
from runner import Step, StepError

NOON, INSTANT = datetime(2026, 1, 1, 12), pa.timestamp("us", "UTC")


def answer(result: Any, wanted: pa.DataType) -> Any:
    return Step(pa.schema([("x", wanted)]), True, True).to_answer(result, 0, 2)["x"].to_pylist()


class ConversionTest(unittest.TestCase):
    def test_accepted(self) -> None:
        cases: list[tuple[Any, pa.DataType, list[Any]]] = [
            ([None, None], pa.decimal128(18, 2), [None, None]),
            ([1, 2], pa.decimal128(18, 2), [Decimal(1), Decimal(2)]),
            (pa.chunked_array([[0, 1], [2, 3]])[1:3], pa.int8(), [1, 2]),
            (pa.array(["b", "a"]).dictionary_encode(), pa.string(), ["b", "a"]),
            (pa.table({"error": pa.nulls(2), "x": [1, 2]}), pa.float64(), [1.0, 2.0]),
            (np.array([0.5, 2], np.float16), pa.float64(), [0.5, 2.0]),
            (np.ma.array([1, 2], mask=[False, True]), pa.int64(), [1, None]),
            (np.array([[1, 2], [3, 4]], np.float32).T, pa.list_(pa.float64()), [[1, 3], [2, 4]]),
            (pd.DataFrame({"x": ["a", None]}), pa.string(), ["a", None]),
            (pd.Series([2**53 + 1, None], dtype="Int64"), pa.int64(), [2**53 + 1, None]),
            (pd.DataFrame({"x": [5, 4]}).sort_values("x").reset_index(names="row"), pa.int64(), [4, 5]),
            ({"x": [], "row": []}, pa.int64(), []),
        ]
        for result, wanted, values in cases:
            with self.subTest(result):
                self.assertEqual(answer(result, wanted), values)

    def test_fails_the_run(self) -> None:
        cases: list[tuple[Any, pa.DataType]] = [
            (None, pa.int64()),
            ("ab", pa.string()),
            (["1", "2"], pa.int64()),
            ([b"a", b"b"], pa.string()),
            ([0.5, 0.0], pa.bool_()),
            ([[1.5], []], pa.list_(pa.int64())),
            ([1, 2], INSTANT),
            ([NOON, NOON], INSTANT),
            ([NOON.replace(tzinfo=timezone.utc), NOON], INSTANT),
            ([date(2026, 1, 1), NOON], pa.date32()),
            (pd.Series([2**53 + 1, None]), pa.int64()),
            (pd.DataFrame({"x": [5, 4]}).sort_values("x"), pa.int64()),
            ([1], pa.int64()),
            ({"x": [1, 2], "extra": [1, 2]}, pa.int64()),
            (pa.table([[1, 2], [3, 4]], ["x", "x"]), pa.int64()),
            ({"x": [1], "row": [-1]}, pa.int64()),
            ({"x": [1], "row": [2]}, pa.int64()),
        ]
        for result, wanted in cases:
            with self.subTest(result), self.assertRaises(StepError):
                answer(result, wanted)

    def test_rejects_the_row(self) -> None:
        cases: list[tuple[Any, pa.DataType]] = [
            (np.array([1, 128]), pa.int8()),
            ([1, -1], pa.uint64()),
            ([1, 2**64], pa.int64()),
            ([1, 2**53 + 1], pa.float64()),
            ([Decimal(1), Decimal("0.001")], pa.decimal128(18, 2)),
            (pa.array([0, 1], pa.timestamp("ns", "UTC")), INSTANT),
        ]
        for result, wanted in cases:
            with self.subTest(result), self.assertRaises((ValueError, OverflowError)):
                answer(result, wanted)
