"""Arrow files and streams, and the conversion of Arrow tables for the other peers."""

import itertools
import re
import uuid

import protocol
import pyarrow as pa
from protocol import Json, Result

SCALARS = {
    "TINYINT": pa.int8(),
    "SMALLINT": pa.int16(),
    "INTEGER": pa.int32(),
    "BIGINT": pa.int64(),
    "UTINYINT": pa.uint8(),
    "USMALLINT": pa.uint16(),
    "UINTEGER": pa.uint32(),
    "UBIGINT": pa.uint64(),
    "FLOAT": pa.float32(),
    "DOUBLE": pa.float64(),
    "BOOLEAN": pa.bool_(),
    "VARCHAR": pa.string(),
    "BLOB": pa.binary(),
    "DATE": pa.date32(),
    "TIME": pa.time64("us"),
    "TIMESTAMP": pa.timestamp("us"),
    "TIMESTAMP_NS": pa.timestamp("ns"),
    protocol.ZONED: pa.timestamp("us", "UTC"),
    "INTERVAL": pa.month_day_nano_interval(),
    "UUID": pa.uuid(),
    "JSON": pa.json_(),
}
NAMES = {str(typ): name for name, typ in SCALARS.items()} | {"large_string": "VARCHAR", "large_binary": "BLOB"}


def scalar_array(typ: Json, values: list[Json]) -> pa.Array:
    items = [protocol.parse_scalar(typ, v) for v in values]
    if typ["Kind"] == "decimal":
        return pa.array(items, pa.decimal128(*protocol.precision_and_scale(typ)))
    if typ["Kind"] == "enum":
        labels = re.findall(r"'(\w+)'", typ["SQL"])
        indexes = pa.array([item and labels.index(item) for item in items], pa.int8())
        return pa.DictionaryArray.from_arrays(indexes, labels, ordered=True)
    if typ["Kind"] == "uuid":
        items = [item and uuid.UUID(item).bytes for item in items]
    return pa.array(items, SCALARS[typ["SQL"]])


def array(typ: Json, values: list[Json]) -> pa.Array:
    if not typ["Children"]:
        return scalar_array(typ, values)
    nulls = pa.array([v is None for v in values], pa.bool_())
    if typ["Kind"] == "struct":
        members = [array(member, [v and v["Parts"][i] for v in values]) for i, member in enumerate(typ["Children"])]
        return pa.StructArray.from_arrays(members, typ["Fields"], mask=nulls)
    lists = [v["Parts"] if v else [] for v in values]
    offsets = pa.array(itertools.accumulate(map(len, lists), initial=0), pa.int32())
    elements = array(typ["Children"][0], list(itertools.chain(*lists)))
    if typ["Kind"] == "map":
        return pa.MapArray.from_arrays(offsets, elements.field(0), elements.field(1), mask=nulls)
    return pa.ListArray.from_arrays(offsets, elements, mask=nulls)


def to_arrow(table: Json) -> pa.Table:
    rows = table["Rows"]
    return pa.table({"id": [r["ID"] for r in rows], "v": array(table["Type"], [r["V"] for r in rows])})


def type_name(column: pa.Array) -> str:
    typ = column.type
    if pa.types.is_map(typ):
        return f"MAP({type_name(column.keys)}, {type_name(column.items)})"
    if pa.types.is_list(typ) or pa.types.is_large_list(typ):
        return type_name(column.values) + "[]"
    if pa.types.is_struct(typ):
        return "STRUCT(" + ", ".join(f"{f.name} {type_name(column.field(f.name))}" for f in typ) + ")"
    if pa.types.is_dictionary(typ) and typ.ordered:
        return "ENUM(" + ", ".join(map(repr, column.dictionary.to_pylist())) + ")"
    if pa.types.is_decimal(typ):
        return f"DECIMAL({typ.precision},{typ.scale})"
    return NAMES.get(str(typ), str(typ))


def value(item: pa.Scalar) -> Json:
    if not item.is_valid:
        return None
    if isinstance(item, pa.ListScalar):
        return {"Parts": [value(element) for element in item.values]}
    if isinstance(item, pa.StructScalar):
        return {"Parts": [value(member) for member in item.values()]}
    if item.type == SCALARS["TIMESTAMP_NS"]:
        return protocol.timestamp_ns(item.value)
    if item.type == SCALARS["INTERVAL"]:
        return protocol.interval(*item.value)
    return protocol.scalar(item.as_py())


def from_arrow(table: pa.Table) -> Result:
    column = table["v"].combine_chunks()
    return type_name(column), list(zip(table["id"].to_pylist(), map(value, column), strict=True))


def write(path: str, table: Json) -> None:
    rows = to_arrow(table)
    create = pa.ipc.new_stream if path.endswith(".arrows") else pa.ipc.new_file
    with create(path, rows.schema) as writer:
        writer.write_table(rows)


def read(path: str) -> Result:
    open_reader = pa.ipc.open_stream if path.endswith(".arrows") else pa.ipc.open_file
    with open_reader(path) as reader:
        return from_arrow(reader.read_all())


if __name__ == "__main__":
    protocol.serve(write, read)
