"""Two steps. As a script, this file is their peer: python3 score.py FUNCTION IN.parquet OUT.parquet"""

import sys

import pyarrow as pa
import pyarrow.compute as pc

INPUT = ["l_partkey", "l_comment"]


def vectorized(rows: pa.RecordBatch) -> pa.Array:
    return pc.multiply(pc.sqrt(rows["l_partkey"]), pc.utf8_length(rows["l_comment"]))


def loop(rows: pa.RecordBatch) -> pa.Array:
    pairs = zip(rows["l_partkey"].to_pylist(), rows["l_comment"].to_pylist(), strict=True)
    return pa.array([key / (1 + len(comment.split())) for key, comment in pairs], pa.float64())


def main(name: str, source: str, target: str) -> None:
    import pyarrow.parquet as pq

    function, file = globals()[name], pq.ParquetFile(source)
    schema = file.schema_arrow.append(pa.field("score", pa.float64()))
    with pq.ParquetWriter(target, schema, compression="zstd") as writer:
        for rows in file.iter_batches():
            writer.write_batch(rows.append_column("score", function(rows.select(INPUT))))


if __name__ == "__main__":
    main(*sys.argv[1:])
