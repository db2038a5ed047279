"""Iceberg tables in a directory."""

import shutil
from pathlib import Path

import protocol
from arrow_peer import from_arrow, to_arrow
from protocol import Json, Result
from pyiceberg.catalog.memory import InMemoryCatalog
from pyiceberg.table import StaticTable


def write(path: str, table: Json) -> None:
    rows = to_arrow(table)
    with InMemoryCatalog("paths", warehouse=path) as catalog:
        catalog.create_namespace("paths")
        created = catalog.create_table("paths.input", rows.schema, location=path)
        created.append(rows)
    shutil.copy(created.metadata_location, Path(path, "metadata", "current.metadata.json"))


def read(path: str) -> Result:
    newest = max(Path(path, "metadata").glob("v*.metadata.json"))
    return from_arrow(StaticTable.from_metadata(str(newest)).scan().to_arrow())


protocol.serve(write, read)
