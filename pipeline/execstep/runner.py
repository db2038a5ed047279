"""Serves a Python function or class over the protocol of exec steps.

Arguments: the script, the target in it, and whether errors may quote rows.
"""

import array
import base64
import copy
import functools
import importlib.util
import inspect
import itertools
import json
import math
import os
import sys
import traceback
import uuid
from collections.abc import Callable, Mapping
from decimal import Decimal
from types import ModuleType
from typing import Any

import pyarrow as pa

# A process warns once this many rows have raised an exception, if none has succeeded.
FIRST_ROWS = 100
# This prefix distinguishes an exception from a value of the column "error". It is exceptionPrefix in step.go.
EXCEPTION_PREFIX = "\0exception\0"
# These exceptions are never the fault of a row.
BROKEN_STEP = (ImportError, NameError, SyntaxError, MemoryError)
# pyarrow converts a list exactly if all its values have one of these types.
PLAIN_TYPES = {bool, int, float, str, bytes, Decimal}
# pandas and NumPy have their own nulls. They are matched by name, because importing pandas is slow.
NULL_TYPES = {"NoneType", "NAType", "NaTType", "MaskedConstant"}


class StepError(Exception):
    """Fails the run. The message is stored unencrypted, so it must not quote a row."""


def definition_in(module: ModuleType, name: str) -> Any:
    if name.startswith("__"):  # Given __file__, multiprocessing would run the script twice in each child.
        raise AttributeError(name)
    return getattr(module, name)


def load(script: str, target: str, settings: dict[str, Any]) -> Callable[[pa.RecordBatch], Any]:
    path = os.path.abspath(script)
    sys.path[:0] = [os.path.dirname(path), os.getcwd()]
    name = os.path.basename(path).removesuffix(".py")
    spec = importlib.util.spec_from_file_location("runink_step" if name in sys.modules else name, path)
    if spec is None or spec.loader is None:
        raise ImportError(f"cannot load {script}")
    module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    # A model that the script pickled while it ran as a program refers to its classes in __main__.
    sys.modules["runink_runner"], sys.modules["__main__"] = sys.modules["__main__"], ModuleType("__main__")
    vars(sys.modules["__main__"])["__getattr__"] = functools.partial(definition_in, module)
    spec.loader.exec_module(module)
    function = getattr(module, target)
    if isinstance(function, type):
        function, settings = function(**settings), {}
    elif inspect.isfunction(function):
        inspect.signature(function, follow_wrapped=False).bind(None, **settings)
    if not callable(function):
        raise TypeError(f"{target} is neither a function nor a class with a __call__ method")

    def call(rows: pa.RecordBatch) -> Any:
        result = function(rows, **copy.deepcopy(settings))
        return wait_for(result) if inspect.isawaitable(result) else result

    return call


def wait_for(result: Any) -> Any:
    import asyncio  # slow to import

    try:
        return event_loop().run_until_complete(result)
    except asyncio.CancelledError as error:  # It is not an Exception, so it would end the process.
        raise RuntimeError("the call was cancelled") from error


@functools.cache
def event_loop() -> Any:
    """Returns one loop for all calls, because a step's locks and connections belong to a loop."""
    import asyncio  # slow to import

    return asyncio.new_event_loop()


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
    prefixes = "string", "binary", "list", "decimal", "date", "time", "duration"
    return next((f for f in prefixes if name.startswith(f)), name)


def converts(actual: pa.DataType, wanted: pa.DataType) -> bool:
    have, want = family(actual), family(wanted)
    if have == want == "list":
        return converts(actual.value_type, wanted.value_type)
    if actual.id == wanted.id and pa.types.is_nested(actual) and actual.num_fields == wanted.num_fields:
        pairs = [(actual.field(i), wanted.field(i)) for i in range(actual.num_fields)]
        return all(a.name == w.name and converts(a.type, w.type) for a, w in pairs)
    return have in (want, "null") or have == "int" and want in ("float", "decimal")


def wrong_type(field: pa.Field, actual: object) -> StepError:
    return StepError(f'column "{field.name}" has type {actual} instead of {field.type}')


def is_json(field: pa.Field) -> bool:
    return field.metadata == {b"runink.type": b"json"} or extension_name(field) == "arrow.json"


def extension_name(field: pa.Field) -> str:
    """An older pyarrow leaves the name in the metadata."""
    return str(getattr(field.type, "extension_name", (field.metadata or {}).get(b"ARROW:extension:name", b"").decode()))


def part_of(field: pa.Field, part: pa.Field) -> pa.Field:
    """Gives a part its column's name, for messages."""
    return part.with_name(f"{field.name}.{part.name}" if pa.types.is_struct(field.type) else field.name)


def offsets_of(values: list[Any]) -> list[int]:
    return [0, *itertools.accumulate(map(len, values))]


def to_structs(values: list[Mapping[str, Any]], field: pa.Field) -> pa.Array:
    if unknown := set().union(*values) - {m.name for m in field.type}:
        raise ValueError(f'column "{field.name}" has no member {min(map(repr, unknown))}')
    members = [from_objects([v.get(m.name) for v in values], part_of(field, m)) for m in field.type]
    return pa.StructArray.from_arrays(members, fields=list(field.type))


def to_pair(entry: Any, field: pa.Field) -> tuple[Any, Any]:
    """Unpacking would take the names from a dict, and the letters from a string."""
    if isinstance(entry, Mapping) and entry.keys() == {"key", "value"}:
        return entry["key"], entry["value"]
    if not isinstance(entry, (tuple, list)) or len(entry) != 2:
        raise ValueError(f'column "{field.name}" has an entry that is not a key and a value')
    return entry[0], entry[1]


def to_maps(values: list[Any], field: pa.Field) -> pa.Array:
    """Accepts dicts, and the lists of pairs that to_pylist returns."""
    entries = [to_pair(entry, field) for v in values for entry in (v.items() if isinstance(v, Mapping) else v)]
    keys = from_objects([key for key, _ in entries], part_of(field, field.type.key_field))
    if keys.null_count:
        raise ValueError(f'column "{field.name}" has a null key')
    items = from_objects([item for _, item in entries], part_of(field, field.type.item_field))
    return pa.MapArray.from_arrays(offsets_of(values), keys, items)


def is_sequence(value: Any) -> bool:
    return hasattr(value, "__len__") and not isinstance(value, (str, bytes, set, frozenset, Mapping))


def to_builtin(value: Any) -> Any:
    """Converts a NumPy value for json.dumps."""
    if not hasattr(value, "tolist") or value.dtype.kind in "mM":  # tolist turns times into integers
        raise TypeError(f"a {type(value).__name__} is not valid in JSON")
    return value.tolist()


def has_nanoseconds(value: Any) -> bool:
    """Reports whether a timestamp or duration of pandas is finer than Python's own."""
    if isinstance(value, pa.MonthDayNano):
        return False
    return bool(getattr(value, "nanosecond", 0) or getattr(value, "nanoseconds", 0))


def from_similar_objects(values: list[Any], field: pa.Field) -> pa.Array:
    """Infers the type of the values. Given the wanted type instead, pyarrow would turn 1.9 into 1."""
    sample = next((v for v in values if v is not None), None)
    if type(sample).__name__ in NULL_TYPES:
        return pa.nulls(len(values), field.type)
    if is_json(field) and not isinstance(sample, (str, pa.Scalar)):
        encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=to_builtin).encode
        return cast(pa.array([None if v is None else encode(v) for v in values]), field)
    if pa.types.is_nested(field.type) and isinstance(sample, (pa.StructScalar, pa.MapScalar)):
        return cast(pa.array(values), field)
    if pa.types.is_struct(field.type) and isinstance(sample, Mapping):
        return to_structs(values, field)
    if pa.types.is_map(field.type) and isinstance(sample, (Mapping, list)):
        return to_maps(values, field)
    if extension_name(field) == "arrow.uuid" and isinstance(sample, (uuid.UUID, str)):
        return cast(pa.array([None if v is None else uuid.UUID(str(v)).bytes for v in values]), field)
    if pa.types.is_list(field.type) and is_sequence(sample) and not isinstance(sample, pa.Scalar):
        element = part_of(field, field.type.value_field)
        if isinstance(sample, (list, tuple)):
            elements = from_objects(list(itertools.chain.from_iterable(values)), element)
        else:
            elements = pa.concat_arrays([to_column(v, element) for v in values])
        return pa.ListArray.from_arrays(offsets_of(values), elements)
    if type(sample) is int and (field.type == pa.uint64() or pa.types.is_decimal(field.type)):  # may exceed int64
        return pa.array(values, field.type)
    if pa.types.is_time(field.type) and getattr(sample, "tzinfo", None):
        raise wrong_type(field, "time with a zone")
    column = pa.array(values)
    if has_nanoseconds(sample):  # pyarrow infers microseconds
        is_timestamp = pa.types.is_timestamp(column.type)
        column = pa.array(values, pa.timestamp("ns", column.type.tz) if is_timestamp else pa.duration("ns"))
    return cast(column, field)


def from_objects(values: list[Any], field: pa.Field) -> pa.Array:
    """Converts each kind of object separately, because pyarrow would convert a value to the type of its neighbours."""
    types = set(map(type, values)) - {type(None)}
    if len(types) <= 1 and types <= PLAIN_TYPES:
        return from_similar_objects(values, field)
    groups: dict[object, list[int]] = {}
    for i, v in enumerate(values):
        kind = type(v), getattr(v, "dtype", None), getattr(v, "tzinfo", None) is None, has_nanoseconds(v)
        groups.setdefault(kind, []).append(i)
    parts = [from_similar_objects([values[i] for i in group], field) for group in groups.values()]
    if len(parts) == 1:
        return parts[0]
    order = list(itertools.chain.from_iterable(groups.values()))
    return pa.concat_arrays(parts).take(sorted(range(len(order)), key=order.__getitem__))


def from_pandas(values: Any, field: pa.Field) -> pa.Array:
    if values.dtype == object:
        return from_objects([None if null else v for v, null in zip(values, values.isna(), strict=True)], field)
    if values.dtype == "float64" and pa.types.is_integer(field.type):  # One null turns integers into floats.
        known = values.dropna()
        if ((known % 1 == 0) & (abs(known) < 2**53)).all():
            values = values.astype("Int64")
    return cast(pa.array(values), field)


def cast(column: pa.Array | pa.ChunkedArray, field: pa.Field) -> pa.Array:
    if isinstance(column, pa.ChunkedArray):
        column = column.combine_chunks()
    if isinstance(column.type, pa.FixedShapeTensorType) and len(column.type.shape) == 1:
        column = column.storage
    if column.type == field.type:
        return column
    if column.null_count == len(column):
        return pa.nulls(len(column), field.type)
    if isinstance(column, pa.ExtensionArray) and column.type.extension_name == "arrow.json":
        return cast(column.storage, field)
    if isinstance(field.type, pa.BaseExtensionType):
        return pa.ExtensionArray.from_storage(field.type, cast(column, field.with_type(field.type.storage_type)))
    if not converts(column.type, field.type):
        raise wrong_type(field, column.type)
    if pa.types.is_integer(column.type) and pa.types.is_decimal(field.type):
        column = column.cast(pa.decimal128(38, 0))
    result = column.cast(field.type)
    if field.type == pa.float32():
        import pyarrow.compute as pc  # slow to import

        if not all(map(math.isinf, column.filter(pc.is_inf(result)).to_pylist())):
            raise OverflowError(f'a value of column "{field.name}" is too large for float32')
    return result


def to_column(values: Any, field: pa.Field) -> pa.Array:
    """Converts values without changing them. A value that does not fit raises an error, which rejects its row."""
    if hasattr(values, "to_arrow"):  # Polars
        values = values.to_arrow()
    if isinstance(values, (pa.Array, pa.ChunkedArray)):
        if is_json(field) and (pa.types.is_struct(values.type) or family(values.type) == "list"):
            return from_objects(values.to_pylist(), field)
        is_nested = pa.types.is_nested(values.type) and pa.types.is_nested(field.type)
        if is_nested and not converts(values.type, field.type):  # Members may be missing, or in another order.
            return from_objects(values.to_pylist(), field)
        return cast(values, field)
    if not is_sequence(values) or hasattr(values, "columns"):
        raise StepError(f'column "{field.name}" is a {type(values).__name__} instead of a list or an array')
    if hasattr(values, "isna"):
        return from_pandas(values, field)
    if hasattr(values, "__array__") and not hasattr(values, "__array_interface__"):  # a tensor
        values = values.__array__()
    dimensions = getattr(values, "ndim", 0)
    if dimensions == 1 and values.dtype.kind in "SU":  # pyarrow would end each string at its first NUL.
        return from_objects(values.tolist(), field)
    if dimensions == 1 and values.dtype != object:
        return cast(pa.array(values), field)
    if dimensions == 2 and pa.types.is_list(field.type):
        elements = to_column(values.ravel(), field.with_type(field.type.value_type))
        return pa.ListArray.from_arrays([i * values.shape[1] for i in range(len(values) + 1)], elements)
    return from_objects(list(values), field)


def unsqueeze(values: Any, field: pa.Field, count: int) -> Any:
    """Restores the axis of rows, which squeeze() removes if a batch happens to have one row."""
    if not hasattr(values, "ndim") or hasattr(values, "isna") or isinstance(values, (str, bytes)):
        return values
    is_one_list = count == 1 and pa.types.is_list(field.type) and values.ndim == 1 and values.dtype != object
    return values[None] if values.ndim == 0 or is_one_list and len(values) > 1 else values


def to_columns(result: Any, names: list[str]) -> dict[str, Any]:
    if isinstance(result, Mapping):
        pairs = list(result.items())
    elif isinstance(result, (pa.RecordBatch, pa.Table)):
        pairs = list(zip(result.schema.names, result.columns, strict=True))
    elif hasattr(result, "columns"):  # pandas or Polars
        pairs = [(name, result[name]) for name in result.columns]
        if result.shape == (0, 0):  # made from an empty list of records
            return {name: [] for name in (*names, "row")}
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
    def __init__(self, output: pa.Schema, may_quote: bool) -> None:
        self.names: list[str] = output.names
        self.schema = pa.schema([*(f.with_nullable(True) for f in output), ("row", pa.int64()), ("error", pa.string())])
        self.may_quote = may_quote
        self.proven = False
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
        nulls = [pa.nulls(1, t) for t in self.schema.types[:-2]]
        columns = [*nulls, pa.array([row], pa.int64()), pa.array([text], pa.string())]
        return pa.RecordBatch.from_arrays(columns, schema=self.schema)

    def to_answer(self, result: Any, first: int, count: int) -> pa.RecordBatch:
        named = to_columns(result, self.names)
        columns = {f.name: to_column(unsqueeze(named[f.name], f, count), f) for f in self.schema if f.name in named}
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
        if not self.proven and self.failed == FIRST_ROWS:
            last = describe(error, self.may_quote)
            print(f"warning: the first {FIRST_ROWS} rows all failed, the last with {last}", file=sys.stderr)
        return self.error(row, f"{EXCEPTION_PREFIX}{type(error).__name__}: {error}")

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
        # concat_arrays copies the first half, which may be in a buffer that the function's next call overwrites.
        a = [pa.concat_arrays([column]) for column in self.apply(function, rows[:half], first).columns]
        b = self.apply(function, rows[half:], first + half).columns
        columns = [pa.concat_arrays(pair) for pair in zip(a, b, strict=True)]
        return pa.RecordBatch.from_arrays(columns, schema=self.schema)


def describe(error: Exception, may_quote: bool) -> str:
    """Names an exception and the last line of the step's own code that it passed."""
    own = [f for f in traceback.extract_tb(error.__traceback__) if f.filename.startswith(os.getcwd() + os.sep)]
    place = f" at {os.path.relpath(own[-1].filename)}:{own[-1].lineno}" if own else ""
    return type(error).__name__ + place + (f": {error}" if may_quote else "")


def main(script: str, target: str, may_quote: str) -> None:
    sys.argv = [script]
    for descriptor in 3, 4:
        os.set_inheritable(descriptor, False)
    with open(3, "rb") as source, open(4, "wb", buffering=1 << 20) as sink:
        requests = pa.ipc.open_stream(source)
        requests.read_next_batch()
        metadata = requests.schema.metadata
        output = pa.ipc.open_stream(base64.b64decode(metadata[b"runink.output"])).schema
        step = Step(output, may_quote == "true")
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
