"""Builds testdata/shop after random changes, locally or in the herd $RUNINK_TEST_HERD, and compares it with a model."""

import datetime
import decimal
import json
import os
import random
import shutil
import tempfile
import unittest
from collections import Counter
from pathlib import Path

import pyarrow as pa
from dbt.adapters.runink.session import Session
from dbt.artifacts.schemas.run import RunExecutionResult
from dbt.cli.main import dbtRunner

FIRST_DAY = datetime.date(2026, 3, 1)
THREE_DAYS = "--event-time-start=2026-03-01", "--event-time-end=2026-03-04"

Row = tuple[object, ...]


class ShopTest(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, folder)
        shutil.copytree(Path(__file__).parent / "testdata" / "shop", folder, dirs_exist_ok=True)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder)
        self.session = Session(os.environ.setdefault("RUNINK_TEST_HERD", ""), None, "warehouse", "duckdb")

    def dbt(self, *args: str) -> str:
        """Returns the messages of the nodes that failed."""
        outcome = dbtRunner().invoke([*args, "--quiet"])
        if outcome.exception:
            raise outcome.exception
        nodes = outcome.result.results if isinstance(outcome.result, RunExecutionResult) else []
        failures = "\n".join(str(node.message) for node in nodes if node.status in ("error", "fail", "partial success"))
        self.assertEqual(outcome.success, not failures, failures)
        return failures

    def expect(self, table: str, rows: list[Row]) -> None:
        found = self.session.query(f"from shop.{table}").to_pylist()
        self.assertEqual(Counter(tuple(row.values()) for row in found), Counter(rows), table)

    def test_loads(self) -> None:
        draw = random.Random(int(os.environ.get("RUNINK_SEED", "1")))
        log: list[Row] = []
        latest: dict[int, int] = {}
        items: dict[tuple[int, datetime.date], int | None] = {}
        daily: Counter[datetime.date] = Counter()
        for load in range(3):
            ids = draw.sample(range(8), draw.randint(2, 6))
            days = [FIRST_DAY + datetime.timedelta(draw.randrange(3)) for _ in ids]
            amounts = [draw.randrange(100) for _ in ids]
            changes = pa.table({"load": [load] * len(ids), "id": ids, "day": days, "amount": amounts})
            self.session.write("raw.changes", "from new", "append", {"new": changes})
            self.assertEqual(self.dbt("build", *THREE_DAYS), "")
            for key, day, amount in zip(ids, days, amounts, strict=True):
                log.append((load, key, amount))
                latest[key], items[key, day] = amount, amount if load else None
                daily[day] += 1
            self.expect("log", log)
            self.expect("latest", list(latest.items()))
            self.expect("daily", list(daily.items()))
        self.expect("items", [(*key, copy, amount) for key, amount in items.items() for copy in (1, 2)])
        self.expect("totals", [(sum(latest.values()), "-".join(map(str, sorted(latest)[:2])), 28)])
        self.expect("builds", [(1,)] * 3)
        north = 1, "North, upper", "01234", decimal.Decimal("0.19"), 0.5, datetime.date(2020, 2, 29), True
        self.expect("regions", [north, (2, None, "99999", decimal.Decimal("0.075"), 0.001, None, False)])

        self.assertIn("duplicate unique_key", self.dbt("run", "--select=latest", "--vars={duplicates: true}"))
        self.expect("latest", list(latest.items()))
        self.assertEqual(self.dbt("run", "--select=latest", "--full-refresh"), "")
        self.expect("latest", list(zip(ids, amounts, strict=True)))

        self.dbt("docs", "generate", "--no-compile")
        catalog = json.loads(Path("target/catalog.json").read_text())
        self.assertEqual(catalog["nodes"]["seed.shop.regions"]["columns"]["tax"]["type"], "DECIMAL(4,3)")

    def test_microbatch_replaces_only_its_partition(self) -> None:
        def build(config: str, query: str, *args: str) -> str:
            microbatch = (
                "materialized='incremental', incremental_strategy='microbatch', event_time='AT', begin='2026-03-01'"
            )
            Path("models/batches.sql").write_text(f"{{{{ config({microbatch}, {config}) }}}} {query}")
            return self.dbt("run", "--select=batches", *args)

        def is_partitioned() -> bool:
            return self.session.tables()["shop", "batches"].is_partitioned

        def expect(*numbers: tuple[int | None, ...]) -> None:
            found = self.session.query("select * exclude (at) from shop.batches order by at").to_pylist()
            self.assertEqual([tuple(row.values()) for row in found], list(numbers))

        select = "select timestamptz '{{ model.batch.event_time_start if model.batch }}' as at, "
        second_day = "--event-time-start=2026-03-02", "--event-time-end=2026-03-03"
        daily = "batch_size='day', on_schema_change='append_new_columns'"
        self.assertEqual(build(daily, select + "1 as n", *THREE_DAYS), "")
        self.assertTrue(is_partitioned())
        self.assertEqual(build(daily, select + "2 as n, 7 as added", *second_day), "")
        expect((1, None), (2, 7), (1, None))
        self.assertEqual(build(daily, select + "3 as n where false", *second_day), "")
        expect((1, None), (1, None))
        self.assertNotEqual(build(daily, "select timestamptz '2027-01-01' as at, 4 as n", *second_day), "")
        expect((1, None), (1, None))
        for config, query in (daily, "unknown"), (daily, "1 from missing"), ("batch_size='year'", "1 +"):
            self.assertNotEqual(build(config, select + query, "--full-refresh", *second_day), "")
            expect((1, None), (1, None))

        two_hours = "--event-time-start=2026-03-01 22:00:00", "--event-time-end=2026-03-02"
        for unit, times, count in ("hour", two_hours, 2), ("year", THREE_DAYS, 1), ("month", THREE_DAYS, 1):
            self.assertEqual(build(f"batch_size='{unit}'", select + "5 as n", "--full-refresh", *times), "")
            self.assertEqual(is_partitioned(), unit != "year")
            expect(*[(5,)] * count)

    def test_views(self) -> None:
        def build(materialized: str, hook: str = "") -> str:
            config = f"config(materialized='{materialized}', post_hook='{hook}')"
            Path("models/half.sql").write_text("{{ " + config + " }} select n / 2 as half from raw.numbers")
            return self.dbt("run", "--select=half")

        def load(n: int) -> None:
            self.session.write("raw.numbers", f"select {n} as n", "replace")

        load(1)
        for materialized, n, half in ("view", 3, 1.5), ("table", 5, 1.5), ("view", 7, 3.5):
            self.assertEqual(build(materialized), "")
            load(n)
            self.expect("half", [(half,)])
        self.assertIn("INSERT INTO name BY NAME", build("view", "insert into raw.numbers select 1"))
