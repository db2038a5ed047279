"""Runs queries and writes tables with the runink command."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

import pyarrow as pa
from dbt_common.exceptions import DbtDatabaseError

DEFAULT_SCHEMA = "public"


class Session:
    """The tables of a herd or, without a herd, those of a local directory."""

    def __init__(self, herd: str | None, context: str | None, directory: str, dialect: str) -> None:
        self._herd = herd
        self._cluster_flags = [f"--herd={herd}"] + ([f"--context={context}"] if context else [])
        self._directory = Path(directory).absolute()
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

    def tables(self) -> list[tuple[str, str]]:
        """Returns the schema and the name of each table."""
        if self._herd:
            listing = json.loads(self._call("table", "list", "--output=json", *self._cluster_flags))
            names = [table["name"] for table in listing.get("tables", [])]
        else:
            names = [link.name for link in self._local_path("").glob("[!.]*")]
        return [(schema or DEFAULT_SCHEMA, name) for schema, _, name in (n.rpartition(".") for n in names)]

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
        with tempfile.TemporaryDirectory() as folder:
            query = Path(folder, "query.sql")
            query.write_text(sql, encoding="utf-8")
            args = ["sql", f"--file={query}", "--language=0.5", f"--dialect={self._dialect}", *flags]
            for number, (name, rows) in enumerate(inputs.items()):
                file = os.path.join(folder, f"{number}.arrow")
                with pa.ipc.new_stream(file, rows.schema) as writer:
                    writer.write_table(rows)
                args.append(f"--table={name}={file}")
            try:
                return self._call(*args, *(self._cluster_flags if self._herd else [f"--dir={self._directory}"]))
            except DbtDatabaseError as error:
                raise DbtDatabaseError(error.msg.replace(str(query), "query")) from None

    def _call(self, *args: str) -> bytes:
        command = os.environ.get("RUNINK_COMMAND", "runink")
        try:
            process = subprocess.Popen(
                [command, *args], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE
            )
        except OSError as error:
            raise DbtDatabaseError(f"{error}; add runink to $PATH, or set $RUNINK_COMMAND") from error
        self._process = process
        output, messages = process.communicate()
        self._process = None
        if process.returncode != 0:
            raise DbtDatabaseError(messages.decode(errors="replace").strip() or f"{command} was interrupted")
        return output
