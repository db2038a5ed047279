"""Prints the results of queries through psycopg, in both formats."""

import datetime
import decimal
import uuid

import psycopg

VALUES: list[object] = [
    None,
    True,
    -7,
    2**40,
    0.1,
    float("inf"),
    decimal.Decimal("-12345.6700"),
    decimal.Decimal("0.00001"),
    "it's \\ é",
    b"\x00\xff\\",
    datetime.date(1999, 12, 31),
    datetime.time(23, 59, 1, 5),
    datetime.datetime(2026, 3, 1, 8, 15, 0, 250),
    datetime.datetime(2026, 3, 1, 8, tzinfo=datetime.timezone(datetime.timedelta(hours=2))),
    datetime.timedelta(days=-3, seconds=5),
    uuid.UUID(int=7),
    [1, None, 3],
]

with psycopg.connect() as connection:
    for binary in (False, True):
        cursor = connection.cursor(binary=binary)
        for table in ("orders", "shop.customers"):
            print(cursor.execute(f"SELECT * FROM {table} ORDER BY id").fetchall())
            print([(c.name, c.type_code, c.precision, c.scale) for c in cursor.description or []])
        for value in VALUES:
            print(cursor.execute("SELECT %b" if binary and value is not None else "SELECT %t", [value]).fetchall())
        print(
            cursor.execute("SELECT id FROM orders WHERE id = ANY(%s) AND day > %s", [[1, 3], "2000-01-01"]).fetchall()
        )
        for least in range(3):
            print(cursor.execute("SELECT count(*) FROM orders WHERE id > %s", [least], prepare=True).fetchall())
    try:
        with connection.transaction():
            connection.execute("SELECT * FROM missing")
    except psycopg.errors.UndefinedTable as error:
        print(error.sqlstate, error.diag.statement_position)
    with connection.cursor(name="pages") as pages:
        pages.execute("SELECT id FROM orders WHERE id > %s ORDER BY id", [0])
        print(pages.fetchmany(3), pages.fetchall())
    connection.rollback()
    with connection.pipeline():
        results = [connection.execute("SELECT %s + 1", [n]) for n in range(3)]
    print([result.fetchone() for result in results])
