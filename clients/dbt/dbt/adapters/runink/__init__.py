"""The dbt adapter for Runink. It calls the runink command, so the engine needs no statements other than queries."""

import os
from typing import Any

from dbt.adapters.base.plugin import AdapterPlugin
from dbt.adapters.runink.adapter import RuninkAdapter
from dbt.adapters.runink.connections import RuninkCredentials
from dbt.include import runink

_adapter: Any = RuninkAdapter  # dbt's own BaseAdapter does not have the type that AdapterPlugin declares.
Plugin = AdapterPlugin(_adapter, RuninkCredentials, os.path.dirname(runink.__file__))
