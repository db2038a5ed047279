"""The Python steps of the generated pipelines."""

import pyarrow as pa

received: list[pa.RecordBatch] = []


def echo(rows: pa.RecordBatch) -> pa.Array:
    return rows["v"]


def objects(rows: pa.RecordBatch) -> dict[str, list[object]]:
    return {"w": rows["v"].to_pylist()}


def save(rows: pa.RecordBatch) -> pa.Array:
    received.append(rows)
    with pa.ipc.new_stream("saved.arrows", rows.schema) as writer:
        writer.write_table(pa.Table.from_batches(received))
    return rows["id"]
