"""Adds a database to a new Superset, browses it, runs a query in SQL Lab and loads a chart, through the REST API."""

import os
import sys
import tempfile
from pathlib import Path
from typing import Any

results = sys.stdout
sys.stdout = sys.stderr  # Superset prints messages there too.
home = Path(tempfile.mkdtemp())
(home / "superset_config.py").write_text(
    f"SECRET_KEY = 'only for this test'\nSQLALCHEMY_DATABASE_URI = 'sqlite:///{home}/superset.db'\n"
    "WTF_CSRF_ENABLED = False\nTALISMAN_ENABLED = False\nRATELIMIT_ENABLED = False\nLOG_LEVEL = 'ERROR'\n"
)
os.environ.update(SUPERSET_HOME=str(home), SUPERSET_CONFIG_PATH=str(home / "superset_config.py"))


def start() -> Any:
    """Returns a client of the API that is logged in. Superset reads its configuration when it is imported."""
    import flask_migrate
    from superset.app import create_app

    app = create_app()
    with app.app_context():
        flask_migrate.upgrade()
        app.appbuilder.add_permissions(update_perms=True)
        security = app.appbuilder.sm
        security.sync_role_definitions()
        security.add_user("admin", "A", "B", "admin@example.org", security.find_role("Admin"), "admin")
    client = app.test_client()
    login = client.post("/api/v1/security/login", json={"username": "admin", "password": "admin", "provider": "db"})
    client.environ_base["HTTP_AUTHORIZATION"] = "Bearer " + login.json["access_token"]
    return client


def call(path: str, body: dict[str, Any] | None = None) -> Any:
    response = api.open("/api/v1/" + path, method="GET" if body is None else "POST", json=body)
    if response.status_code >= 300:
        sys.exit(f"{path}: {response.status_code} {response.text}")
    return response.json


def show(*values: object) -> None:
    print(*values, file=results)


api = start()
env = os.environ
uri = f"postgresql://{env['PGUSER']}:{env['PGPASSWORD']}@{env['PGHOST']}:{env['PGPORT']}/{env['PGDATABASE']}"
show(call("database/test_connection/", {"sqlalchemy_uri": uri}))
database = call("database/", {"database_name": "tables", "sqlalchemy_uri": uri, "expose_in_sqllab": True})["id"]
show(sorted(call(f"database/{database}/schemas/")["result"]))
for schema, name in [("public", "orders"), ("shop", "customers")]:
    show(call(f"database/{database}/tables/?q=(schema_name:{schema})")["result"])
    show(call(f"database/{database}/table_metadata/?name={name}&schema={schema}"))
lab = call("sqllab/execute/", {"database_id": database, "schema": "public", "sql": "SELECT * FROM orders ORDER BY id"})
show(lab["columns"], lab["data"])
dataset = call("dataset/", {"database": database, "schema": "public", "table_name": "orders"})["id"]
month = {"columnType": "BASE_AXIS", "label": "month", "sqlExpression": "placed", "timeGrain": "P1M"}
total = {"expressionType": "SIMPLE", "aggregate": "SUM", "column": {"column_name": "amount"}, "label": "total"}
query = {
    "columns": [month, "paid"],
    "metrics": [total, "count"],
    "filters": [{"col": "placed", "op": "TEMPORAL_RANGE", "val": "2026-01-01 : 2027-01-01"}],
    "orderby": [[total, False]],
    "row_limit": 100,
}
chart = call("chart/data", {"datasource": {"id": dataset, "type": "table"}, "queries": [query]})
show(chart["result"][0]["data"])
