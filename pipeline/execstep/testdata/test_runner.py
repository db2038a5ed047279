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
PRECISE = pd.Timestamp(1_000_000_001, tz="UTC")
MAP = pa.map_(pa.string(), pa.string())


def answer(result: Any, wanted: pa.DataType) -> Any:
    return Step(pa.schema([("x", wanted)]), True).to_answer(result, 0, 2)["x"].to_pylist()


class Tensor:
    def __len__(self) -> int:
        return 2

    def __array__(self) -> Any:
        return np.array([1, 2])


class ConversionTest(unittest.TestCase):
    def test_accepted(self) -> None:
        cases: list[tuple[Any, pa.DataType, list[Any]]] = [
            ([None, None], pa.decimal128(18, 2), [None, None]),
            ([[{"key": "a", "value": "b"}], [("c", "d")]], MAP, [[("a", "b")], [("c", "d")]]),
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
            (pd.DataFrame([]), pa.int64(), []),
            (pd.Series([7, None]), pa.int8(), [7, None]),
            (pd.Series([2**64 - 1, np.nan], dtype=object), pa.uint64(), [2**64 - 1, None]),
            ([pd.NaT, PRECISE], pa.timestamp("ns", "UTC"), [None, PRECISE]),
            ([pd.Timedelta(1), pd.Timedelta(1000)], pa.duration("ns"), [pd.Timedelta(1), pd.Timedelta(1000)]),
            ([np.float16(1.5), 0.1], pa.float64(), [1.5, 0.1]),
            ([np.uint8(1), -300], pa.int64(), [1, -300]),
            ([[1, 0.5, 0.25, 2], None], pa.list_(pa.float64()), [[1, 0.5, 0.25, 2], None]),
            (np.ma.masked_equal([[1], [2]], 2), pa.list_(pa.int64()), [[1], [None]]),
            (np.array([b"a\0c", b"\0b"]), pa.binary(), [b"a\0c", b"\0b"]),
            (np.ma.array(["a\0c", "b"], mask=[False, True]), pa.string(), ["a\0c", None]),
            ([np.array(["a\0c"]), [np.str_("\0b")]], pa.list_(pa.string()), [["a\0c"], ["\0b"]]),
            (
                pa.FixedShapeTensorArray.from_numpy_ndarray(np.eye(3))[1:],
                pa.list_(pa.float64()),
                [[0, 1, 0], [0, 0, 1]],
            ),
            (Tensor(), pa.int64(), [1, 2]),
            ([Tensor(), []], pa.list_(pa.int64()), [[1, 2], []]),
            ([np.inf, None], pa.float32(), [np.inf, None]),
        ]
        for result, wanted, values in cases:
            with self.subTest(result):
                self.assertEqual(answer(result, wanted), values)

    def test_squeezed_batch_of_one_row(self) -> None:
        cases: list[tuple[Any, pa.DataType, Any]] = [
            (np.ones((1, 1)).squeeze(), pa.float64(), 1),
            (np.ones((1, 1)).squeeze() * 2, pa.float64(), 2),
            (np.ones((1, 1, 2)).squeeze(), pa.list_(pa.float64()), [1, 1]),
        ]
        for result, wanted, value in cases:
            step = Step(pa.schema([("x", wanted)]), True)
            self.assertEqual(step.to_answer(result, 0, 1)["x"].to_pylist(), [value])

    def test_json(self) -> None:
        step = Step(pa.schema([pa.field("x", pa.string(), metadata={"runink.type": "json"})]), True)
        for result in [{"a": np.int8(1)}, None], ['{"a":1}', None], pa.array([{"a": 1}, None]):
            self.assertEqual(step.to_answer(result, 0, 2)["x"].to_pylist(), ['{"a":1}', None])

    def test_function_reuses_its_buffer(self) -> None:
        for shape, wanted in (4, pa.int64()), (4, pa.float64()), ((4, 1), pa.list_(pa.int64())):
            buffer = np.zeros(shape, float if wanted == pa.float64() else int)

            def function(rows: pa.RecordBatch, buffer: Any = buffer) -> Any:
                if len(rows) > 2:
                    raise MemoryError
                buffer.flat[:2] = rows["n"].to_pylist()
                return buffer[:2]

            step = Step(pa.schema([("x", wanted)]), True)
            result = step.apply(function, pa.record_batch({"n": [1, 2, 3, 4]}), 0)
            self.assertEqual(np.ravel(result["x"].to_pylist()).tolist(), [1, 2, 3, 4])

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
            (np.array(1), pa.int64()),
            (np.array([1, 2]), pa.list_(pa.int64())),
            ([date(2026, 1, 1), 5], pa.date32()),
            ([0.5, True], pa.float64()),
            ([["ab"], "ab"], pa.list_(pa.string())),
            (pd.Series([1.5, None]), pa.int64()),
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
            ([["ab"], []], MAP),
            ([[{"a": "1", "b": "2"}], []], MAP),
            ([PRECISE, None], INSTANT),
            ([1e300, None], pa.float32()),
            ([1, 2**64], pa.int64()),
            ([1, 2**53 + 1], pa.float64()),
            ([Decimal(1), Decimal("0.001")], pa.decimal128(18, 2)),
            (pa.array([0, 1], pa.timestamp("ns", "UTC")), INSTANT),
        ]
        for result, wanted in cases:
            with self.subTest(result), self.assertRaises((ValueError, OverflowError)):
                answer(result, wanted)
