"""Relations, columns and seeds."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import agate
import pyarrow as pa
from dbt.adapters.base.column import Column as BaseColumn
from dbt.adapters.base.impl import BaseAdapter, ConstraintSupport
from dbt.adapters.base.meta import available
from dbt.adapters.base.relation import BaseRelation
from dbt.adapters.contracts.connection import AdapterResponse
from dbt.adapters.contracts.relation import Policy, RelationType
from dbt.adapters.runink.connections import RuninkConnectionManager
from dbt.adapters.runink.session import Session
from dbt_common.clients.agate_helper import table_from_data_flat
from dbt_common.contracts.constraints import ConstraintType
from dbt_common.exceptions import DbtRuntimeError

_CATALOG_COLUMNS = (
    "table_database table_schema table_name table_type table_comment table_owner "
    "column_name column_index column_type column_comment"
)


@dataclass(frozen=True, eq=False, repr=False)
class RuninkRelation(BaseRelation):
    include_policy: Policy = field(default_factory=lambda: Policy(database=False))
    quote_policy: Policy = field(default_factory=lambda: Policy(database=False, schema=True, identifier=True))

    @classmethod
    def create_from(cls, quoting: Any, relation_config: Any, **kwargs: Any) -> "RuninkRelation":
        target = getattr(quoting, "credentials", None)
        # The name would refer to a table of the target. The database is empty while dbt parses a model.
        if target and relation_config.database not in ("", None, target.database):
            raise DbtRuntimeError(
                f"{relation_config.name} is in database {relation_config.database}, "
                f"but a query can read only the tables of {target.database}; remove its database setting"
            )
        return super().create_from(quoting, relation_config, **kwargs)


@dataclass
class RuninkColumn(BaseColumn):
    TYPE_LABELS = {"STRING": "TEXT", "FLOAT": "DOUBLE"}

    @property
    def data_type(self) -> str:
        return str(self.dtype)


class RuninkAdapter(BaseAdapter):
    ConnectionManager = RuninkConnectionManager
    Relation = RuninkRelation
    Column = RuninkColumn
    connections: RuninkConnectionManager
    CONSTRAINT_SUPPORT = dict.fromkeys(ConstraintType, ConstraintSupport.NOT_SUPPORTED)

    @property
    def _session(self) -> Session:
        return self.connections.session

    @classmethod
    def date_function(cls) -> str:
        return "now()"

    @classmethod
    def is_cancelable(cls) -> bool:
        return True

    @classmethod
    def quote(cls, identifier: str) -> str:
        return '"' + identifier.replace('"', '""') + '"'

    def validate_sql(self, sql: str) -> AdapterResponse:
        self._session.explain(sql)
        return AdapterResponse(_message="OK")

    @available
    def valid_incremental_strategies(self) -> list[str]:
        return ["append", "delete+insert", "merge", "microbatch"]

    def list_schemas(self, database: str) -> list[str]:
        return sorted({schema for schema, _ in self._session.tables()})

    def create_schema(self, relation: BaseRelation) -> None:
        """A schema is only the first part of its tables' names."""

    def drop_schema(self, relation: BaseRelation) -> None:
        for table in self.list_relations_without_caching(relation):
            self.drop_relation(table)

    def list_relations_without_caching(self, schema_relation: BaseRelation) -> list[BaseRelation]:
        kinds = {False: RelationType.Table, True: RelationType.View}
        return [
            self.Relation.create(schema_relation.database, schema_relation.schema, name, type=kinds[table.is_view])
            for (schema, name), table in self._session.tables().items()
            if schema == _key_of(schema_relation)[0]
        ]

    def _make_match_kwargs(self, database: str, schema: str, identifier: str) -> dict[str, str]:
        """The names of tables are in lower case, whether they are quoted or not."""
        parts: dict[str, str] = super()._make_match_kwargs(database, schema, identifier and identifier.lower())
        return parts

    def drop_relation(self, relation: BaseRelation) -> None:
        if self._session.temporary.pop(relation.identifier or "", None) is not None:
            return
        if _key_of(relation) in self._session.tables():
            self._session.drop(_name_of(relation))
        self.cache_dropped(relation)

    def truncate_relation(self, relation: BaseRelation) -> None:
        self._session.write(_name_of(relation), f"select * from {relation} where false", "replace")

    def rename_relation(self, from_relation: BaseRelation, to_relation: BaseRelation) -> None:
        raise DbtRuntimeError(f"cannot rename {from_relation}; write {to_relation} instead, which is atomic")

    def expand_column_types(self, goal: BaseRelation, current: BaseRelation) -> None:
        """Text columns have no length."""

    def get_columns_in_relation(self, relation: BaseRelation) -> list[BaseColumn]:
        name = relation.include(schema=relation.identifier not in self._session.temporary).render()
        return self._describe(f"select * from {name}")

    def get_column_schema_from_query(self, sql: str) -> list[BaseColumn]:
        return self._describe(sql)

    def _describe(self, sql: str) -> list[BaseColumn]:
        rows = self._session.query(f"describe {sql}").to_pylist()
        return [self.Column(row["column_name"], row["column_type"]) for row in rows]

    def _get_one_catalog(self, information_schema: BaseRelation, schemas: set[str], used_schemas: Any) -> agate.Table:
        names, rows = _CATALOG_COLUMNS.split(), []
        for schema in schemas:
            for table in self.list_relations_without_caching(self.Relation.create(information_schema.database, schema)):
                kind = "VIEW" if table.is_view else "BASE TABLE"
                owner = table.database, table.schema, table.identifier, kind, None, None
                for index, column in enumerate(self.get_columns_in_relation(table), 1):
                    rows.append(dict(zip(names, (*owner, column.name, index, column.dtype, None), strict=True)))
        return self._catalog_filter_table(table_from_data_flat(rows, names), used_schemas)

    @available
    def is_partitioned(self, relation: BaseRelation) -> bool:
        table = self._session.tables().get(_key_of(relation))
        return table is not None and table.is_partitioned

    @available
    def overwrite_batch(self, relation: BaseRelation, sql: str, column: str, unit: str, begin: str, start: str) -> str:
        """Replaces the partition that has the time start with the rows of a query, and returns the query."""
        partition = _partition_at(start, unit)
        self._session.overwrite(
            _name_of(relation), sql, column, unit, min(_partition_at(begin, unit), partition), partition
        )
        return sql

    @available
    def load_seed(self, relation: BaseRelation, seed: agate.Table, types: Mapping[str, str]) -> str:
        """Replaces a table with the rows of a seed, and returns the query that has converted them."""
        texts, casts = {}, []
        for i, name in enumerate(seed.column_names):
            texts[name] = pa.array([None if v is None else _text_of(v) for v in seed.columns[i]], pa.string())
            column, kind = self.quote(name), types.get(name) or self.convert_type(seed, i)
            casts.append(f"cast({column} as {kind}) as {column}")
        sql = f"select {', '.join(casts)} from dbt_seed"
        self._session.write(_name_of(relation), sql, "replace", {"dbt_seed": pa.table(texts)})
        return sql

    @classmethod
    def convert_text_type(cls, agate_table: agate.Table, col_idx: int) -> str:
        return "text"

    @classmethod
    def convert_integer_type(cls, agate_table: agate.Table, col_idx: int) -> str:
        return "bigint"

    @classmethod
    def convert_number_type(cls, agate_table: agate.Table, col_idx: int) -> str:
        return "double" if agate_table.aggregate(agate.MaxPrecision(col_idx)) else "bigint"

    @classmethod
    def convert_boolean_type(cls, agate_table: agate.Table, col_idx: int) -> str:
        return "boolean"

    @classmethod
    def convert_datetime_type(cls, agate_table: agate.Table, col_idx: int) -> str:
        return "timestamptz" if any(t and t.tzinfo for t in agate_table.columns[col_idx]) else "timestamp"

    @classmethod
    def convert_date_type(cls, agate_table: agate.Table, col_idx: int) -> str:
        return "date"

    @classmethod
    def convert_time_type(cls, agate_table: agate.Table, col_idx: int) -> str:
        return "time"


def _key_of(relation: BaseRelation) -> tuple[str, str]:
    return (relation.schema or "").lower(), (relation.identifier or "").lower()


def _name_of(relation: BaseRelation) -> str:
    return ".".join(_key_of(relation))


def _partition_at(time: str, unit: str) -> str:
    layouts = {"hour": "%Y-%m-%dT%H", "day": "%Y-%m-%d", "month": "%Y-%m"}
    return datetime.fromisoformat(time).strftime(layouts[unit])


def _text_of(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
