"""Avro container files, and Avro messages in the form of the Go type avroMessages."""

import base64
import io
import json
import struct
from pathlib import Path

import fastavro
import protocol
from protocol import Json, Result

# The type and the logical type.
SCALARS = {
    "INTEGER": ("int", None),
    "BIGINT": ("long", None),
    "FLOAT": ("float", None),
    "DOUBLE": ("double", None),
    "BOOLEAN": ("boolean", None),
    "VARCHAR": ("string", None),
    "BLOB": ("bytes", None),
    "UUID": ("string", "uuid"),
    "DATE": ("int", "date"),
    "TIME": ("long", "time-micros"),
    "TIMESTAMP": ("long", "local-timestamp-micros"),
    "TIMESTAMP_NS": ("long", "local-timestamp-nanos"),
    protocol.ZONED: ("long", "timestamp-micros"),
    "INTERVAL": ("fixed", "duration"),
}
NAMES = {avro: name for name, avro in SCALARS.items()} | {("string", "json"): "VARCHAR"}
DURATION = struct.Struct("<III")


def nullable(typ: Json, name: str) -> Json:
    return ["null", schema_of(typ, name)]


def schema_of(typ: Json, name: str) -> Json:
    children = typ["Children"]
    match typ["Kind"]:
        case "list":
            return {"type": "array", "items": nullable(children[0], name)}
        case "map":
            return {"type": "map", "values": nullable(children[0]["Children"][1], name)}
        case "struct":
            fields = [{"name": f, "type": nullable(children[i], name + f)} for i, f in enumerate(typ["Fields"])]
            return {"type": "record", "name": name, "fields": fields}
        case "decimal":
            precision, scale = protocol.precision_and_scale(typ)
            return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
        case "interval":
            return {"type": "fixed", "logicalType": "duration", "name": name, "size": DURATION.size}
    physical, logical = SCALARS[typ["SQL"]]
    return {"type": physical, "logicalType": logical} if logical else physical


def datum(typ: Json, v: Json) -> object:
    if v is None:
        return None
    children = typ["Children"]
    match typ["Kind"]:
        case "list":
            return [datum(children[0], element) for element in v["Parts"]]
        case "map":
            return {e["Parts"][0]["Text"]: datum(children[0]["Children"][1], e["Parts"][1]) for e in v["Parts"]}
        case "struct":
            return {f: datum(children[i], v["Parts"][i]) for i, f in enumerate(typ["Fields"])}
        case "interval":
            months, days, nanoseconds = protocol.parse_interval(v["Text"])
            return DURATION.pack(months, days, nanoseconds // 10**6)
    return protocol.parse_scalar(typ, v)


def without_null(schema: Json) -> Json:
    if isinstance(schema, list):
        (schema,) = (branch for branch in schema if branch != "null")
    return {"type": schema} if isinstance(schema, str) else schema


def type_name(schema: Json) -> str:
    schema = without_null(schema)
    match schema["type"], schema.get("logicalType"):
        case "array", _:
            return type_name(schema["items"]) + "[]"
        case "map", _:
            return f"MAP(VARCHAR, {type_name(schema['values'])})"
        case "record", _:
            return "STRUCT(" + ", ".join(f"{f['name']} {type_name(f['type'])}" for f in schema["fields"]) + ")"
        case _, "decimal":
            return f"DECIMAL({schema['precision']},{schema.get('scale', 0)})"
    return NAMES.get((schema["type"], schema.get("logicalType")), json.dumps(schema))


def value(schema: Json, item: Json) -> Json:
    if item is None:
        return None
    schema = without_null(schema)
    match schema["type"], schema.get("logicalType"):
        case "array", _:
            return {"Parts": [value(schema["items"], element) for element in item]}
        case "map", _:
            return {"Parts": [{"Parts": [protocol.scalar(k), value(schema["values"], v)]} for k, v in item.items()]}
        case "record", _:
            return {"Parts": [value(f["type"], item[f["name"]]) for f in schema["fields"]]}
        case _, "duration":
            months, days, milliseconds = DURATION.unpack(item)
            return protocol.interval(months, days, milliseconds * 10**6)
        case _, "local-timestamp-nanos":
            return protocol.timestamp_ns(item)
    return protocol.scalar(item)


def message(schema: Json, record: Json) -> str:
    encoded = io.BytesIO()
    fastavro.schemaless_writer(encoded, schema, record)
    return base64.b64encode(encoded.getvalue()).decode()


def write(path: str, table: Json) -> None:
    fields = [{"name": "id", "type": "long"}, {"name": "v", "type": nullable(table["Type"], "v")}]
    schema = {"type": "record", "name": "row", "fields": fields}
    records = [{"id": r["ID"], "v": datum(table["Type"], r["V"])} for r in table["Rows"]]
    if path.endswith(".avro"):
        with open(path, "wb") as file:
            fastavro.writer(file, schema, records)
    else:
        topic = {"Schema": json.dumps(schema), "Messages": [message(schema, r) for r in records]}
        Path(path).write_text(json.dumps(topic))


def read(path: str) -> Result:
    content = Path(path).read_bytes()
    if path.endswith(".avro"):
        records = fastavro.reader(io.BytesIO(content))
        schema = records.writer_schema
    else:
        topic = json.loads(content)
        schema = json.loads(topic["Schema"])
        records = [fastavro.schemaless_reader(io.BytesIO(base64.b64decode(m)), schema) for m in topic["Messages"]]
    column = schema["fields"][1]["type"]
    return type_name(column), [(r["id"], value(column, r["v"])) for r in records]


protocol.serve(write, read)
