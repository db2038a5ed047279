"""Runs Runink pipelines and SQL queries, and returns Arrow tables.

Each function calls the runink command: $RUNINK_COMMAND, or else the one in $PATH. It uses the command's login and
context. The command's warnings and progress go to sys.stderr.
"""

import dataclasses
import datetime
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections import deque
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pyarrow as pa

__all__ = ["Error", "Run", "artifact", "run", "sql"]

Param = str | bool | int | float | datetime.datetime


class Error(Exception):
    """The command failed. The message is the end of its error output."""


@dataclasses.dataclass(frozen=True)
class Run:
    """A run that succeeded. details is the output of `runink run -o json`."""

    details: dict[str, Any] = dataclasses.field(repr=False)
    outputs: list[str]
    id: str | None  # None for a local run

    def table(self, output: str) -> pa.Table:
        """Reads the files of a sink or a dead-letter block."""
        if self.id is not None:
            return artifact(self.id, output)
        found = _find_output(self.details, output)
        return _read(found["file"], found)


def sql(
    query: str,
    tables: Mapping[str, Any] | None = None,
    *,
    params: Mapping[str, Param] | None = None,
    herd: str | None = None,
) -> pa.Table:
    """Runs a query on this machine or, with a herd, on the cluster.

    Each table is a path, a URI, or anything that pyarrow.table accepts, such as a data frame.
    """
    with tempfile.TemporaryDirectory() as folder:
        args = [f"--herd={herd}"] if herd else []
        for number, (name, table) in enumerate((tables or {}).items()):
            args.append(f"--table={name}={_location(table, Path(folder, f'{number}.arrow'))}")
        args += [f"--param={name}:{_type(value)}={_text(value)}" for name, value in (params or {}).items()]
        return pa.ipc.open_stream(_call("sql", "--format=arrows", *args, "--", query)).read_all()


def run(
    pipeline: str | os.PathLike[str],
    *,
    params: Mapping[str, Param] | None = None,
    inputs: Mapping[str, str | os.PathLike[str]] | None = None,
    scenario: str | None = None,
    herd: str | None = None,
) -> Run:
    """Runs a pipeline on this machine or, with a herd, on the cluster, and waits for it.

    inputs replaces the files of sources. Local Python steps use this interpreter.
    """
    args = [f"--herd={herd}", "--wait"] if herd else ["--local"]
    args += [f"--scenario={scenario}"] if scenario else []
    args += [f"--param={name}={_text(value)}" for name, value in (params or {}).items()]
    args += [f"--input={name}={os.fspath(file)}" for name, file in (inputs or {}).items()]
    printed = _call("run", os.path.abspath(pipeline), "--output=json", *args)
    try:
        # A run on the cluster prints an indented object for each change of state.
        details = json.loads(printed[printed.rfind(b"\n{") + 1 :] if herd else printed)
        return Run(details, [o["block"] for o in details["outputs"] or []], details.get("id"))
    except (ValueError, KeyError, TypeError) as error:
        raise Error("the run succeeded but printed no summary; its sinks must not write to standard output") from error


def artifact(run_id: str, output: str) -> pa.Table:
    """Downloads an output of a run on the cluster."""
    found = _find_output(json.loads(_call("artifact", "list", run_id, "--output=json")), output)
    with tempfile.TemporaryDirectory() as folder:
        path = found["uri"].partition("://")[2].lstrip("/")
        file = os.path.join(folder, path if "{" in path else os.path.basename(path))
        _call("artifact", "get", f"{run_id}/{output}", f"--output={folder if '{' in path else file}")
        return _read(file, found)


def _find_output(details: dict[str, Any], name: str) -> dict[str, Any]:
    outputs: dict[str, dict[str, Any]] = {o["block"]: o for o in details.get("outputs") or []}
    if name not in outputs:
        raise Error(f"the run has no output {name!r}; it has {sorted(outputs)}")
    return outputs[name]


def _read(file: str, output: dict[str, Any]) -> pa.Table:
    if int(output.get("bytes", 0)) == 0:
        return pa.table({})
    table = sql("SELECT * FROM output", {"output": re.sub(r"\{[^}/]*\}", "*", file)})
    if len(table) != int(output.get("rows", 0)):
        raise Error(f"{file} has {len(table)} rows, but the run wrote {output.get('rows', 0)}")
    return table


def _location(table: Any, file: Path) -> str:
    """Returns the path or URI of a table. It writes a table in memory to file."""
    if isinstance(table, (str, os.PathLike)):
        return os.fsdecode(table)
    rows = pa.table(table)
    with pa.ipc.new_stream(str(file), rows.schema) as writer:
        writer.write_table(rows)
    return str(file)


def _type(value: Param) -> str:
    for kind, name in (str, "string"), (bool, "bool"), (int, "int"), (float, "float"), (datetime.datetime, "time"):
        if isinstance(value, kind):
            return name
    raise TypeError(f"a parameter must be a str, bool, int, float or datetime, not {type(value).__name__}")


def _text(value: Param) -> str:
    if isinstance(value, datetime.datetime):
        return value.isoformat()
    return str(value).lower() if _type(value) == "bool" else str(value)


def _call(*args: str) -> bytes:
    command = [os.environ.get("RUNINK_COMMAND", "runink"), *args]
    env = {"RUNINK_PYTHON": sys.executable, **os.environ}
    last_lines: deque[str] = deque(maxlen=40)
    with (
        tempfile.TemporaryFile() as output,
        subprocess.Popen(
            command, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.PIPE, errors="replace"
        ) as process,
    ):
        try:
            for line in process.stderr or ():  # A notebook shows only what passes through sys.stderr.
                last_lines.append(line)
                sys.stderr.write(line)
        except KeyboardInterrupt:
            process.send_signal(signal.SIGINT)
            process.communicate()
            raise
        if process.wait() != 0:
            raise Error("".join(last_lines).strip() or f"runink exited with status {process.returncode}")
        output.seek(0)
        return output.read()
