"""Serves a Python function or class over the protocol of exec steps.

Arguments: the script, the target in it, whether errors may quote rows, and whether this is the step's first process.
"""

import array
import base64
import functools
import importlib.util
import inspect
import json
import os
import sys
import traceback
from collections.abc import Callable, Mapping
from typing import Any

import pyarrow as pa

# The run fails if this many rows raise an exception before any row has succeeded.
FIRST_ROWS = 100
# These exceptions are never the fault of a row.
BROKEN_STEP = (ImportError, NameError, SyntaxError, MemoryError)


class StepError(Exception):
    """Fails the run. The message is stored unencrypted, so it must not quote a row."""


def load(script: str, target: str, settings: dict[str, Any]) -> Callable[[pa.RecordBatch], Any]:
    path = os.path.abspath(script)
    sys.path[:0] = [os.path.dirname(path), os.getcwd()]
    name = os.path.basename(path).removesuffix(".py")
    spec = importlib.util.spec_from_file_location("runink_step" if name in sys.modules else name, path)
    if spec is None or spec.loader is None:
        raise ImportError(f"cannot load {script}")
    module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    function = getattr(module, target)
    if isinstance(function, type):
        function, settings = function(**settings), {}
    elif inspect.isfunction(function):
        inspect.signature(function, follow_wrapped=False).bind(None, **settings)
    if not callable(function):
        raise TypeError(f"{target} is neither a function nor a class with a __call__ method")
    return functools.partial(function, **settings)


def family(t: pa.DataType) -> str:
    """Returns a name that is equal for the types that differ only in size, unit or encoding."""
    name = str(t).removeprefix("large_").removeprefix("fixed_size_")
    if pa.types.is_dictionary(t):
        return family(t.value_type)
    if pa.types.is_timestamp(t):
        return "instant" if t.tz else "local time"
    if pa.types.is_floating(t):
        return "float"
    if pa.types.is_integer(t):
        return "int"
    return next((f for f in ("string", "list", "decimal", "date", "time", "duration") if name.startswith(f)), name)


def converts(actual: pa.DataType, wanted: pa.DataType) -> bool:
    have, want = family(actual), family(wanted)
    if have == want == "list":
        return converts(actual.value_type, wanted.value_type)
    return have in (want, "null") or have == "int" and want in ("float", "decimal")


def to_array(values: Any, field: pa.Field) -> pa.Array:
    """Infers the type of the values. Given the wanted type instead, pyarrow would turn 1.9 into 1."""
    if hasattr(values, "to_arrow"):  # Polars
        values = values.to_arrow()
    if isinstance(values, (pa.Array, pa.ChunkedArray)):
        return values
    if isinstance(values, (str, bytes, set, Mapping)) or not hasattr(values, "__len__"):
        raise StepError(f'column "{field.name}" is a {type(values).__name__} instead of a list or an array')
    if getattr(values, "ndim", 1) == 2:
        return pa.array(list(values))
    if getattr(values, "dtype", object) in (object,):
        if field.type == pa.uint64() and all(v is None or type(v) is int for v in values):
            return pa.array(values, field.type)
        if pa.types.is_temporal(field.type):  # pyarrow would read all values like the first
            kinds = {(hasattr(v, "hour"), getattr(v, "tzinfo", None) is None) for v in values if v is not None}
            if len(kinds) > 1:
                raise StepError(f'column "{field.name}" mixes dates, local times and times with a zone')
    return pa.array(values)


def to_column(values: Any, field: pa.Field) -> pa.Array:
    """Converts values without changing them. A value that does not fit raises an error, which rejects its row."""
    column = to_array(values, field)
    if isinstance(column, pa.ChunkedArray):
        column = column.combine_chunks()
    if column.type == field.type:
        return column
    if column.null_count == len(column):
        return pa.nulls(len(column), field.type)
    if not converts(column.type, field.type):
        raise StepError(f'column "{field.name}" has type {column.type} instead of {field.type}')
    if pa.types.is_integer(column.type) and pa.types.is_decimal(field.type):
        column = column.cast(pa.decimal128(38, 0))
    return column.cast(field.type)


def to_columns(result: Any, names: list[str]) -> dict[str, Any]:
    if isinstance(result, Mapping):
        pairs = list(result.items())
    elif isinstance(result, (pa.RecordBatch, pa.Table)):
        pairs = list(zip(result.schema.names, result.columns, strict=True))
    elif hasattr(result, "columns"):  # pandas or Polars
        pairs = [(name, result[name]) for name in result.columns]
    elif len(names) == 1:
        pairs = [(names[0], result)]
    else:
        raise StepError(f"the step returned a {type(result).__name__} instead of a dict of columns or a table")
    columns = dict(pairs)
    if len(columns) < len(pairs) or columns.keys() - {"row", "error"} != set(names):
        raise StepError(f"the step returned the columns {[name for name, _ in pairs]} instead of {names}")
    for name, values in pairs:
        if "row" not in columns and hasattr(values, "iloc") and list(values.index) != list(range(len(values))):
            raise StepError(f'the pandas index of column "{name}" has changed; return it as the column "row"')
    return columns


class Step:
    def __init__(self, output: pa.Schema, may_quote: bool, first: bool) -> None:
        self.names: list[str] = output.names
        self.schema = pa.schema([(f.name, f.type) for f in output] + [("row", pa.int64()), ("error", pa.string())])
        self.may_quote = may_quote
        self.proven = not first
        self.failed = 0
        self.numbers = pa.nulls(0, pa.int64())

    def row_numbers(self, first: int, count: int) -> pa.Array:
        if len(self.numbers) < first + count:  # pa.array would import pandas, which is slow
            numbers = array.array("q", range(2 * (first + count)))
            self.numbers = pa.Array.from_buffers(pa.int64(), len(numbers), [None, pa.py_buffer(numbers)])
        return self.numbers.slice(first, count)

    def empty(self) -> pa.RecordBatch:
        return pa.RecordBatch.from_arrays([pa.nulls(0, t) for t in self.schema.types], schema=self.schema)

    def error(self, row: int | None, message: str) -> pa.RecordBatch:
        """Returns the answer that rejects a row or, without a row, fails the run."""
        text = message[:4000].encode(errors="backslashreplace")
        return pa.RecordBatch.from_pylist([{"row": row, "error": text}], self.schema)

    def to_answer(self, result: Any, first: int, count: int) -> pa.RecordBatch:
        named = to_columns(result, self.names)
        columns = {f.name: to_column(named[f.name], f) for f in self.schema if f.name in named}
        rows = self.row_numbers(first, count)
        if "row" in columns:
            if columns["row"].null_count:
                raise StepError('column "row" has a null')
            try:
                rows = rows.take(columns["row"])
            except IndexError:
                raise StepError(f'column "row" has a value outside the {count} input rows') from None
        for name, column in columns.items():
            if len(column) != len(rows):
                raise StepError(
                    f'column "{name}" has {len(column)} values for {len(rows)} rows; '
                    'to drop or multiply rows, return a column "row" with the index of each input row'
                )
        errors = columns["error"] if "error" in columns else pa.nulls(len(rows), pa.string())
        return pa.RecordBatch.from_arrays([*(columns[name] for name in self.names), rows, errors], schema=self.schema)

    def reject(self, row: int, error: Exception) -> pa.RecordBatch:
        self.failed += 1
        if isinstance(error, BROKEN_STEP):
            raise StepError(describe(error, self.may_quote))
        if not self.proven and self.failed >= FIRST_ROWS:
            raise StepError(f"the first {FIRST_ROWS} rows all failed, the last with {describe(error, self.may_quote)}")
        return self.error(row, f"{type(error).__name__}: {error}")

    def apply(self, function: Callable[[pa.RecordBatch], Any], rows: pa.RecordBatch, first: int) -> pa.RecordBatch:
        """Answers rows, and halves them after an exception until single rows fail."""
        try:
            answer = self.to_answer(function(rows), first, len(rows))
            self.proven = True
            return answer
        except StepError:
            raise
        except Exception as error:
            if len(rows) == 1:
                return self.reject(first, error)
        # This is outside the handler, whose traceback would keep the failed call's memory.
        half = len(rows) // 2
        a, b = self.apply(function, rows[:half], first), self.apply(function, rows[half:], first + half)
        columns = [pa.concat_arrays(pair) for pair in zip(a.columns, b.columns, strict=True)]
        return pa.RecordBatch.from_arrays(columns, schema=self.schema)


def describe(error: Exception, may_quote: bool) -> str:
    """Names an exception and the last line of the step's own code that it passed."""
    own = [f for f in traceback.extract_tb(error.__traceback__) if f.filename.startswith(os.getcwd() + os.sep)]
    place = f" at {os.path.relpath(own[-1].filename)}:{own[-1].lineno}" if own else ""
    return type(error).__name__ + place + (f": {error}" if may_quote else "")


def main(script: str, target: str, may_quote: str, first: str) -> None:
    sys.argv = [script]
    for descriptor in 3, 4:
        os.set_inheritable(descriptor, False)
    with open(3, "rb") as source, open(4, "wb", buffering=1 << 20) as sink:
        requests = pa.ipc.open_stream(source)
        requests.read_next_batch()
        metadata = requests.schema.metadata
        output = pa.ipc.open_stream(base64.b64decode(metadata[b"runink.output"])).schema
        step = Step(output, may_quote == "true", first == "true")
        answers = pa.ipc.new_stream(sink, step.schema)

        def send(answer: pa.RecordBatch) -> None:
            answers.write_batch(answer)
            sink.flush()

        try:
            function = load(script, target, json.loads(metadata[b"runink.settings"]))
        except Exception as error:
            traceback.print_exc()
            send(step.error(None, f"load {script}:{target}: {describe(error, may_quote=True)}"))
            return
        send(step.empty())
        try:
            for rows in requests:
                send(step.apply(function, rows.replace_schema_metadata(), 0))
        except StepError as error:
            send(step.error(None, str(error)))


if __name__ == "__main__":
    main(*sys.argv[1:])
