"""Prints what a BI tool would learn through psqlODBC. The argument is the path of the driver."""

import datetime
import decimal
import os
import sys

import pyodbc

env = os.environ
connection = pyodbc.connect(
    f"DRIVER={sys.argv[1]};SERVER={env['PGHOST']};PORT={env['PGPORT']};DATABASE={env['PGDATABASE']};"
    f"UID={env['PGUSER']};PWD={env['PGPASSWORD']};SSLmode=verify-full"
)
cursor = connection.cursor()
print(cursor.tables(tableType="TABLE").fetchall())
for schema, table in [("public", "orders"), ("shop", "customers")]:
    for column in cursor.columns(schema=schema, table=table).fetchall():
        print(column[:18])  # The driver's own columns follow.
    print(cursor.primaryKeys(table, schema=schema).fetchall())
    print(cursor.statistics(table, schema=schema).fetchall())
    print(cursor.execute(f"SELECT * FROM {schema}.{table} ORDER BY id").fetchall())
    print([column[:2] for column in cursor.description])
for least in range(3):
    cursor.execute(
        "SELECT id, item FROM orders WHERE id > ? AND (amount > ? OR day = ? OR item = ?) ORDER BY id",
        least,
        decimal.Decimal("12.49"),
        datetime.date(2026, 3, 2),
        "tea",
    )
    print(cursor.fetchall())
connection.commit()
connection.close()
