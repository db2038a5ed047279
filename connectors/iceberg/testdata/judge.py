"""Writes and checks tables with pyiceberg. Each line of the input is a JSON list of a function and its arguments."""

import datetime as dt
import json
import sys
import uuid
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.expressions import EqualTo
from pyiceberg.table import StaticTable
from pyiceberg.types import DecimalType, DoubleType, LongType, StringType


def every_type(first: int, count: int) -> pa.Table:
    ids = range(first, first + count)
    times = {i: dt.datetime(1969, 12, 31, 23, 59, 59, 999999) + dt.timedelta(days=i % 3 * 200) for i in ids}
    columns: dict[str, tuple[pa.DataType, Any]] = {
        "shop": (pa.string(), lambda i: ["a:b/c %41", "", "é" * 30][i % 3]),
        "flag": (pa.bool_(), lambda i: i % 2 == 0),
        "small": (pa.int32(), lambda i: i % 4 - 2),
        "real": (pa.float32(), lambda i: i / 4),
        "price": (pa.decimal128(7, 2), lambda i: Decimal(i % 3 * 129 - 129) / 100),
        "wide": (pa.decimal128(25, 3), lambda i: Decimal(i % 3 - 1) * 10**20),
        "day": (pa.date32(), lambda i: times[i].date()),
        "clock": (pa.time64("us"), lambda i: times[i].time()),
        "local": (pa.timestamp("us"), lambda i: times[i]),
        "instant": (pa.timestamp("us", "UTC"), lambda i: times[i]),
        "blob": (pa.binary(), lambda i: bytes([255] * (i % 3 * 10))),
        "code": (pa.binary(2), lambda i: bytes([i % 2 * 255, 0])),
        "uid": (pa.uuid(), lambda i: uuid.UUID(int=i % 3 << 126).bytes),
        "tags": (pa.list_(pa.string()), lambda i: [f"tag {i}", None][: i % 3]),
        "counts": (pa.map_(pa.string(), pa.int64()), lambda i: [("k", i), ("n", None)][: i % 3]),
        "lines": (pa.list_(pa.struct({"z": pa.list_(pa.int64()), "a": pa.int32()})), lambda i: [{"z": [i, 1], "a": i}, None, {}][: i % 4]),
    }
    arrays = {name: pa.array([None if i % 5 == 4 else value(i) for i in ids], typ) for name, (typ, value) in columns.items()}
    return pa.table({"id": pa.array(ids, pa.int64()), **arrays})


def write_parquet(path: str, first: int, count: int) -> None:
    pq.write_table(every_type(first, count), path)


def write_evolved(directory: str) -> list[str]:
    """Returns the metadata file of a table that has changed in many ways, and its first snapshot."""
    catalog = SqlCatalog("c", uri=f"sqlite:///{directory}/catalog.db", warehouse=f"file://{directory}")
    catalog.create_namespace("n")
    table = catalog.create_table("n.t", every_type(0, 0).schema)
    table.append(every_type(0, 20))
    first = table.metadata.current_snapshot_id
    pq.write_table(every_type(20, 10).select(["id", "shop", "small"]), f"{directory}/imported.parquet")
    table.add_files([f"{directory}/imported.parquet"], check_duplicate_files=False)
    with table.update_spec() as spec:
        spec.add_identity("shop").add_identity("local").add_identity("price")
    table.append(every_type(30, 20).drop_columns("uid"))
    table.delete("id = 31")
    with table.update_schema() as schema:
        schema.rename_column("small", "renamed").delete_column("flag").update_column("real", DoubleType())
        schema.update_column("wide", DecimalType(30, 3)).rename_column(("lines", "a"), "b").add_column(("lines", "new"), StringType())
    with table.update_schema() as schema:
        schema.add_column("flag", StringType()).update_column("renamed", LongType())
    return [table.metadata_location, str(first)]


def with_rare_types(rows: pa.Table) -> pa.Table:
    columns: dict[str, tuple[pa.DataType, list[Any]]] = {
        "odd": (pa.float64(), [float("nan"), float("-inf"), 1e300, 0.1, None]),
        "tenth": (pa.float32(), [0.1, float("inf"), 3e38, -0.0, None]),
        "point": (pa.struct({"x": pa.float64(), "raw": pa.binary()}), [{"x": float("nan"), "raw": b"a"}, {}, None, {"x": 1}, {}]),
        "days": (pa.map_(pa.int32(), pa.list_(pa.date32())), [[(1, [dt.date(2020, 1, 2), None]), (2, [])], [], None, [(3, None)], []]),
    }
    for name, (typ, values) in columns.items():
        rows = rows.append_column(name, pa.array(values * (len(rows) // 5), typ))
    return rows


def change_rows(directory: str, step: int) -> None:
    """Creates a table with 40 rows. The second step deletes 5 and changes 5, by rewriting their file."""
    catalog = SqlCatalog("c", uri=f"sqlite:///{directory}/catalog.db", warehouse=f"file://{directory}")
    if step == 0:
        catalog.create_namespace("n")
        table = catalog.create_table("n.t", with_rare_types(every_type(0, 0)).schema)
        table.append(with_rare_types(every_type(0, 40)))
    else:
        table = catalog.load_table("n.t")
        table.overwrite(with_rare_types(every_type(105, 5)).set_column(0, "id", pa.array(range(5), pa.int64())), "id < 10")
    hint = Path(directory, "hint")
    hint.write_text(Path(table.metadata_location).name)
    hint.replace(Path(directory, "n/t/metadata/version-hint.text"))


def assert_equal(got: pa.Table, want: pa.Table) -> None:
    for a, b in zip(got.sort_by("id").to_pylist(), want.sort_by("id").to_pylist(), strict=True):
        if a["lines"] is None and b["lines"] == []:  # pyiceberg reads a null list of structs as empty
            b["lines"] = None
        assert a == b, f"got {a}, want {b}"


def print_rows(parquet: str) -> list[str]:
    return [repr(row) for row in pq.read_table(parquet).sort_by("id").to_pylist()]


def compare_files(got: str, want: str) -> None:
    assert pq.read_table(got).sort_by("id").to_pylist() == pq.read_table(want).sort_by("id").to_pylist()


def compare(location: str, parquet: str, snapshot: str = "") -> None:
    table = StaticTable.from_metadata(location)
    assert_equal(pq.read_table(parquet), table.scan(snapshot_id=int(snapshot) if snapshot else None).to_arrow())


def check_filters(location: str) -> None:
    """Checks that partition values and bounds exclude no file that has a matching row."""
    table = StaticTable.from_metadata(location)
    for task in list(table.scan().plan_files())[::-1][:6]:
        for name, value in pq.read_table(task.file.file_path, columns=[c.name for c in table.schema().columns]).to_pylist()[0].items():
            if value is not None and not isinstance(value, list | uuid.UUID):  # pyiceberg never matches a UUID partition
                assert task.file in [t.file for t in table.scan(row_filter=EqualTo(name, value)).plan_files()], (name, value)


def ids_in_s3(location: str, endpoint: str, key: str, secret: str) -> list[str]:
    s3 = {"s3.endpoint": endpoint, "s3.region": "us-east-1", "s3.access-key-id": key, "s3.secret-access-key": secret}
    return [str(row["id"]) for row in StaticTable.from_metadata(location, s3).scan().to_arrow().to_pylist()]


def append_in_catalog(url: str, endpoint: str, name: str) -> list[str]:
    """Appends a row, and returns all rows."""
    s3 = {"s3.endpoint": endpoint, "s3.region": "us-east-1", "s3.access-key-id": "test", "s3.secret-access-key": "test"}
    table = RestCatalog("c", uri=url, **s3).load_table(name)
    table.append(pa.table({"id": [0], "name": ["python"]}))
    return sorted(f"{row['id']} {row['name']}" for row in table.scan().to_arrow().to_pylist())


for line in sys.stdin:
    function, *arguments = json.loads(line)
    print(json.dumps(globals()[function](*arguments)), flush=True)
