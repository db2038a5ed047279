"""Runs Nexmark queries in a single Flink process, so that the JVM stays warm between them.

Each line of standard input is a JSON object with the keys sql, sources, data (the input directory) and out (the output directory).
When the job finishes, the script prints one line: "done", or "failed" followed by the causes.
The only argument is the checkpoint directory.
"""

import json
import re
import sys
from typing import Any

from pyflink.common import Configuration
from pyflink.table import EnvironmentSettings, TableEnvironment

COLUMNS = {
    "persons": "id BIGINT, name STRING, email STRING, card STRING, city STRING, state STRING",
    "auctions": "id BIGINT, item STRING, description STRING, opening BIGINT, reserve BIGINT, "
    "expires TIMESTAMP_LTZ(3), seller BIGINT, category BIGINT",
    "bids": "auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING",
}

SETTINGS = {
    "rest.address": "127.0.0.1",
    "rest.bind-address": "127.0.0.1",
    "jobmanager.rpc.address": "127.0.0.1",
    "jobmanager.bind-host": "127.0.0.1",
    "taskmanager.host": "127.0.0.1",
    "taskmanager.bind-host": "127.0.0.1",
    "execution.checkpointing.interval": "1s",
    "execution.checkpointing.dir": "file://" + sys.argv[1],
    "restart-strategy.type": "none",
    "table.local-time-zone": "UTC",
    # These settings minimize CPU time: no exchange between tasks, state on the heap, and no copying of rows.
    "parallelism.default": "1",
    "state.backend.type": "hashmap",
    "pipeline.object-reuse": "true",
    # Long timeouts keep Flink from mistaking a busy machine for a lost worker.
    "heartbeat.timeout": "10min",
    "pekko.ask.timeout": "10min",
}

# Mini-batches let Flink combine the changes of a key, as Runink does for each checkpoint.
CHANGELOG_SETTINGS = {
    "table.exec.mini-batch.enabled": "true",
    "table.exec.mini-batch.allow-latency": "1s",
    "table.exec.mini-batch.size": "50000",
}


def filesystem_options(directory: str, encoding: str = "json") -> str:
    return (
        f"WITH ('connector' = 'filesystem', 'path' = 'file://{directory}', 'format' = '{encoding}', "
        f"'{encoding}.timestamp-format.standard' = 'ISO-8601', '{encoding}.encode.decimal-as-plain-number' = 'true')"
    )


def run(job: dict[str, Any]) -> None:
    changelog = job["sql"].startswith("-- changelog")
    settings = Configuration()
    for key, value in (SETTINGS | CHANGELOG_SETTINGS if changelog else SETTINGS).items():
        settings.set_string(key, value)
    tables = TableEnvironment.create(EnvironmentSettings.new_instance().in_streaming_mode().with_configuration(settings).build())
    # A watermark makes Flink parse every row's timestamp, so declare one only for queries with windows.
    watermark = ", WATERMARK FOR ts AS ts - INTERVAL '4' SECOND" if "INTERVAL" in job["sql"] else ""
    for source in job["sources"]:
        tables.execute_sql(
            f"CREATE TABLE {source} ({COLUMNS[source]}, ts TIMESTAMP_LTZ(3), extra STRING{watermark}) {filesystem_options(job['data'] + '/' + source)}"
        )
    partitions = re.match(r"-- (partitioned by .*)", job["sql"])
    sink = filesystem_options(job["out"], "debezium-json" if changelog else "json")
    tables.execute_sql(f"CREATE TABLE results {partitions[1] if partitions else ''} {sink} AS\n{job['sql']}").wait()


for line in sys.stdin:
    try:
        run(json.loads(line))
        print("done", flush=True)
    except Exception as failure:
        causes = [text for text in str(failure).splitlines() if not text.startswith("\t")]
        print("failed", *causes, flush=True)
