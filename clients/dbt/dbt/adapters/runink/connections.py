"""Profiles, and the statements that the macros send."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import agate
import pyarrow as pa
from dbt.adapters.base.connections import BaseConnectionManager
from dbt.adapters.contracts.connection import AdapterResponse, Connection, ConnectionState, Credentials
from dbt.adapters.events.types import SQLQuery
from dbt.adapters.runink.session import DEFAULT_SCHEMA, Session
from dbt_common.clients.agate_helper import table_from_data_flat
from dbt_common.events.functions import fire_event
from dbt_common.exceptions import DbtDatabaseError

_COMMENTS = r"(?:\s|--[^\n]*\n|/\*(?:[^*]|\*(?!/))*\*/)*"
_NAME = r'(?P<name>[\w."]+)'
_CREATE = re.compile(rf"{_COMMENTS}create\s+(?P<temporary>temporary\s+)?table\s+{_NAME}\s+as\b", re.IGNORECASE)
_INSERT = re.compile(rf"{_COMMENTS}insert\s+into\s+{_NAME}\s+by\s+name\b", re.IGNORECASE)
_VIEW = re.compile(rf"{_COMMENTS}create\s+(or\s+replace\s+)?view\s+{_NAME}\s+as\b", re.IGNORECASE)
_WRITE = re.compile(rf"{_COMMENTS}(alter|create|delete|drop|grant|insert|merge|truncate|update)\b", re.IGNORECASE)
# dbt sends "commit" before a hook that must run outside a transaction.
_NOTHING = re.compile(rf"{_COMMENTS}(commit\s*;?\s*)?", re.IGNORECASE)


@dataclass
class RuninkCredentials(Credentials):
    """A target of profiles.yml. The runink command holds the login."""

    database: str = "local"
    schema: str = DEFAULT_SCHEMA
    herd: str | None = None
    context: str | None = None
    directory: str = "."
    dialect: str = "duckdb"

    def __post_init__(self) -> None:
        self.database = self.herd or self.database

    @property
    def type(self) -> str:
        return "runink"

    @property
    def unique_field(self) -> str:
        return self.database

    def _connection_keys(self) -> tuple[str, ...]:
        return "herd", "context", "directory", "schema", "dialect"


class RuninkConnectionManager(BaseConnectionManager):
    """Each statement is atomic, and there are no transactions."""

    TYPE = "runink"

    @classmethod
    def open(cls, connection: Connection) -> Connection:
        if connection.state != ConnectionState.OPEN:
            target = connection.credentials
            connection.handle = Session(target.herd, target.context, target.directory, target.dialect)
            connection.state = ConnectionState.OPEN
        return connection

    @property
    def session(self) -> Session:
        session: Session = self.get_thread_connection().handle
        return session

    def execute(
        self, sql: str, auto_begin: bool = False, fetch: bool = False, limit: int | None = None
    ) -> tuple[AdapterResponse, agate.Table]:
        """Runs a query, INSERT INTO ... BY NAME, or CREATE TABLE AS or CREATE VIEW AS, which replace."""
        fire_event(SQLQuery(conn_name=self.get_thread_connection().name, sql=sql))
        rows = pa.table({})
        if create := _CREATE.match(sql):
            name, query = _split(create)
            if create["temporary"]:
                self.session.temporary[name] = self.session.query(query)
            else:
                self.session.write(name, query, "replace")
        elif insert := _INSERT.match(sql):
            self.session.write(*_split(insert), "append")
        elif view := _VIEW.match(sql):
            self.session.put_view(*_split(view))
        elif write := _WRITE.match(sql):
            raise DbtDatabaseError(
                f"Runink does not support this {write[1].upper()} statement; write CREATE TABLE name AS query, "
                "CREATE VIEW name AS query, or INSERT INTO name BY NAME query"
            )
        elif not _NOTHING.fullmatch(sql):
            rows = self.session.query(sql).slice(0, limit if limit and limit > 0 else None)
        return AdapterResponse(_message="OK"), table_from_data_flat(rows.to_pylist(), rows.column_names)

    def cancel_open(self) -> list[str]:
        with self.lock:
            running = [c for c in self.thread_connections.values() if c.state == ConnectionState.OPEN]
        for connection in running:
            connection.handle.cancel()
        return [connection.name for connection in running if connection.name]

    @contextmanager
    def exception_handler(self, sql: str) -> Iterator[None]:
        yield  # Session raises dbt's own errors.

    def begin(self) -> None:
        pass

    def commit(self) -> None:
        pass


def _split(statement: re.Match[str]) -> tuple[str, str]:
    """Returns the table and the query of a statement. The query keeps its line numbers."""
    return statement["name"].replace('"', ""), "\n" * statement[0].count("\n") + statement.string[statement.end() :]
