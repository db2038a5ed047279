"""Runs queries and writes tables with the runink command."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pyarrow as pa
from dbt_common.exceptions import DbtDatabaseError

DEFAULT_SCHEMA = "public"


class Table(NamedTuple):
    is_view: bool
    is_partitioned: bool


class Session:
    """The tables of a herd or, without a herd, those of a local directory."""

    def __init__(self, herd: str | None, context: str | None, directory: str, dialect: str) -> None:
        self._herd = herd
        self._cluster_flags = [f"--herd={herd}"] + ([f"--context={context}"] if context else [])
        self._directory = Path(directory).absolute()
        if not herd:
            self._directory.mkdir(parents=True, exist_ok=True)
        self._dialect = dialect
        self._process: subprocess.Popen[bytes] | None = None
        # Only unit tests create temporary tables, and theirs have no rows.
        self.temporary: dict[str, pa.Table] = {}

    def query(self, sql: str) -> pa.Table:
        return pa.ipc.open_stream(self._sql(sql, self.temporary, "--format=arrows")).read_all()

    def explain(self, sql: str) -> None:
        self._sql(f"explain {sql}", self.temporary)

    def write(self, table: str, sql: str, mode: str, inputs: Mapping[str, pa.Table] | None = None) -> None:
        self._sql(sql, inputs or self.temporary, f"--out=table://{table}", f"--out-key=mode={mode}")

    def overwrite(self, table: str, sql: str, column: str, unit: str, since: str, partition: str) -> None:
        sink = f"--out=table://{table}", "--out-key=mode=overwrite", f"--out-key=time={column}"
        self._sql(
            sql, self.temporary, *sink, f"--partitioned=by={unit},since={since}", f"--param=partition={partition}"
        )

    def put_view(self, view: str, sql: str) -> None:
        with _query_file(sql) as query:
            flags = f"--view={query}", f"--dialect={self._dialect}"
            self._call("table", "put", view, *flags, *(self._cluster_flags if self._herd else ["--local"]))

    def tables(self) -> dict[tuple[str, str], Table]:
        """Returns the tables by schema and name."""
        if self._herd:
            listing = json.loads(self._call("table", "list", "--output=json", *self._cluster_flags))
            described = {table["name"]: table for table in listing.get("tables", [])}
        else:
            links = self._local_path("").glob("[!.]*")
            described = {link.name: json.loads((link / ".table.json").read_bytes()) for link in links}
        tables = {}
        for full_name, table in described.items():
            schema, _, name = full_name.rpartition(".")
            definition = table.get("definition")
            tables[schema or DEFAULT_SCHEMA, name] = Table(
                is_view=definition is not None and not definition.get("uri"),
                is_partitioned=bool(table.get("partition_by") or table.get("layout")),
            )
        return tables

    def drop(self, table: str) -> None:
        if self._herd:
            self._call("table", "drop", table, *self._cluster_flags)
            return
        link = self._local_path(table.lower().removeprefix(f"{DEFAULT_SCHEMA}."))
        files = link.resolve()
        link.unlink()
        shutil.rmtree(files)

    def cancel(self) -> None:
        if process := self._process:
            process.send_signal(signal.SIGINT)

    def _local_path(self, table: str) -> Path:
        return self._directory / ".runink" / "tables" / table

    def _sql(self, sql: str, inputs: Mapping[str, pa.Table], *flags: str) -> bytes:
        with _query_file(sql) as query:
            args = ["sql", f"--file={query}", f"--dialect={self._dialect}", *flags]
            for number, (name, rows) in enumerate(inputs.items()):
                file = str(query.with_name(f"{number}.arrow"))
                with pa.ipc.new_stream(file, rows.schema) as writer:
                    writer.write_table(rows)
                args.append(f"--table={name}={file}")
            return self._call(*args, *(self._cluster_flags if self._herd else []))

    def _call(self, *args: str) -> bytes:
        command = os.environ.get("RUNINK_COMMAND", "runink")
        try:
            process = subprocess.Popen(
                [command, *args],
                cwd=None if self._herd else self._directory,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
            )
        except OSError as error:
            raise DbtDatabaseError(f"{error}; add runink to $PATH, or set $RUNINK_COMMAND") from error
        self._process = process
        output, messages = process.communicate()
        self._process = None
        if process.returncode != 0:
            raise DbtDatabaseError(messages.decode(errors="replace").strip() or f"{command} was interrupted")
        return output


@contextmanager
def _query_file(sql: str) -> Iterator[Path]:
    """Writes a query into a temporary folder, whose name it removes from errors."""
    with tempfile.TemporaryDirectory() as folder:
        query = Path(folder, "query.sql")
        query.write_text(sql, encoding="utf-8")
        try:
            yield query
        except DbtDatabaseError as error:
            raise DbtDatabaseError(error.msg.replace(str(query), "query")) from None
