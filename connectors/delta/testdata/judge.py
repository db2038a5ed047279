"""Writes Delta Lake tables with deltalake, and compares Runink's output with deltalake's.

`judge.py write DIR` prints the cases to read. `judge.py compare` takes cases on standard input, and prints a verdict for each.
"""

import json
import os
import sys
from collections import Counter
from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
from deltalake import DeltaTable, QueryBuilder, write_deltalake


def typed_rows(first: int) -> pa.Table:
    ids = range(first, first + 4)

    def column(values: list[Any], kind: pa.DataType | None = None) -> pa.Array:
        return pa.array([*values[:3], None], kind)

    return pa.table({
        "id": list(ids),
        "tiny": column(list(ids), pa.int8()),
        "flag": column([True, False, True]),
        "ratio": column([0.1, float("nan"), float("inf")], pa.float32()),
        "price": column([Decimal(i) / 4 for i in ids], pa.decimal128(9, 2)),
        "huge": column([Decimal(10**25 + i) for i in ids], pa.decimal128(38, 2)),
        "label": column(["a b/c%20=+:", "ü?#", "NULL"]),
        "note": column(["x" * 100 + f"😀{i}" for i in ids]),
        "raw": column([b"\xff\x00", b"", b"abc"]),
        "day": column([date(1960 + i, 2, 3) for i in ids]),
        "seen": column([datetime(2000 + i, 1, 2, 3, 4, 5, 678999, timezone.utc) for i in ids]),
        "wall": column([datetime(1965 + i, 1, 2, 3, 4, 5, 6) for i in ids]),
        "tags": column([[1, None], [], [3]]),
        "prices": column([[("a", 1.5)], [], [("b", None)]], pa.map_(pa.string(), pa.float64())),
    })


def write(root: Path) -> list[dict[str, str]]:
    cases = []
    conditions = [
        "true", "id > 5", "id IS NULL", "label IS NULL", "label <> 'NULL'", "NOT (tiny < 6)", "price = 1.50", "ratio > 1",
        "day >= DATE '1966-02-03'", "seen > TIMESTAMPTZ '2006-01-02 03:04:05.6785+00:00'", "flag OR id = 7",
        "huge > CAST('10000000000000000000000005' AS DECIMAL(38,2))", f"note = '{'x' * 100}😀6'",
    ]
    for name, partitions in {"plain": None, "partitioned": ["label", "tiny", "flag", "price", "day", "seen", "wall"]}.items():
        for first in (0, 4):
            write_deltalake(root / name, typed_rows(first), mode="append", partition_by=partitions)
        cases += [{"Table": str(root / name), "Where": where} for where in conditions]

    path = root / "history"
    old = [{"id": i, "s": {"a": i} if i % 3 else None, "l": [{"x": "p"}, None][: i % 3]} for i in range(9000)]
    write_deltalake(path, pa.Table.from_pylist(old))
    new = [{"id": -1, "s": {"a": 1, "b": [2]}, "l": [{"x": "q"}], "added": "new"}]
    write_deltalake(path, pa.Table.from_pylist(new), mode="append", schema_mode="merge")
    table = DeltaTable(path)
    table.delete("id > 20")
    table.create_checkpoint()
    table.update({"added": "'changed'"}, predicate="id = 3")
    table.optimize.compact()
    table.restore(2)
    table.delete()
    return cases + [{"Table": str(path), "Version": str(v)} for v in range(table.version() + 1)]


def comparable(value: Any) -> Any:
    if isinstance(value, dict) and list(value) == ["key", "value"]:
        return comparable(list(value.values()))
    if isinstance(value, dict):
        return tuple(sorted((key, comparable(v)) for key, v in value.items()))
    if isinstance(value, (list, tuple)):
        return tuple(comparable(v) for v in value)
    if isinstance(value, datetime) and value.tzinfo:
        return value.astimezone(timezone.utc).replace(tzinfo=None)
    return "NaN" if value != value else value


def expected(case: dict[str, str], files: list[Path]) -> pa.Table:
    if files:
        return pq.read_table(files, coerce_int96_timestamp_unit="us")
    table = DeltaTable(case["Table"], version=int(case["Version"]) if case["Version"] else None)
    # The condition is a column, so that deltalake's own pruning cannot affect the answer.
    query = f"SELECT *, {case['Where'] or 'true'} AS wanted FROM t"
    return pa.table(QueryBuilder().register("t", table).execute(query).read_all())


def compare(case: dict[str, str], files: list[Path]) -> str:
    try:
        rows = expected(case, files).to_pylist()
    except BaseException as error:  # A panic in deltalake is not an Exception.
        return f"unjudged: {error}"[:300]
    want = Counter(comparable(row) for row in rows if row.pop("wanted", True))
    got = Counter(comparable(row) for row in pq.read_table(case["Output"]).to_pylist())
    if got == want:
        return "equal"
    return f"different: {got.total()} rows, want {want.total()}; extra {list(got - want)[:1]}, missing {list(want - got)[:1]}"


def verdict(case: dict[str, str]) -> str:
    files = sorted(Path(case["Table"]).parent.glob("expected/[!.]*.parquet"))
    found = compare(case, files)
    # Stored rows can depend on the writer's time zone, which the table does not record.
    return f"as deltalake: {found}" if files and found != "equal" and compare(case, []) == "equal" else found


if __name__ == "__main__":
    result = write(Path(sys.argv[2])) if sys.argv[1] == "write" else [verdict(case) for case in json.load(sys.stdin)]
    print(json.dumps(result), flush=True)
    os._exit(0)  # The libraries' threads can abort a normal exit.
