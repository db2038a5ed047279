"""The protocol between the generator and a library that writes and reads tables.

Each input line is {"Path": ..., "Table": ...}. With a table, the peer writes it. Without one, the peer answers with
DuckDB's name for the type of the column v, and the rows. Types and values have the form of the Go types dataType and
value.
"""

import datetime as dt
import json
import re
import sys
from collections.abc import Callable
from decimal import Decimal
from typing import Any

Json = Any
Result = tuple[str, list[tuple[int, Json]]]

EPOCH = dt.datetime(1970, 1, 1)
ZONED = "TIMESTAMP WITH TIME ZONE"


def parse_interval(text: str) -> tuple[int, int, int]:
    """Returns months, days and nanoseconds."""
    units = {unit: int(n) for n, unit in re.findall(r"(-?\d+) (year|month|day)", text)}
    nanoseconds = 0
    if clock := re.search(r"(-?)(\d+):(\d+):([\d.]+)", text):
        seconds = int(clock[2]) * 3600 + int(clock[3]) * 60 + Decimal(clock[4])
        nanoseconds = int(seconds * 10**9) * (-1 if clock[1] else 1)
    return units.get("year", 0) * 12 + units.get("month", 0), units.get("day", 0), nanoseconds


def parse_nanoseconds(text: str) -> int:
    whole, _, fraction = text.partition(".")
    seconds = (dt.datetime.fromisoformat(whole) - EPOCH) // dt.timedelta(seconds=1)
    return seconds * 10**9 + int(fraction.ljust(9, "0"))


PARSERS: dict[str, Callable[[str], object]] = {
    "integer": int,
    "float": float,
    "decimal": Decimal,
    "boolean": lambda text: text == "true",
    "binary": lambda text: bytes.fromhex(text[2:]),
    "date": dt.date.fromisoformat,
    "time": dt.time.fromisoformat,
    "timestamp": dt.datetime.fromisoformat,
    "timestamp_ns": parse_nanoseconds,
    "interval": parse_interval,
}


def parse_scalar(typ: Json, value: Json) -> Any:
    if value is None:
        return None
    return PARSERS.get(typ["Name"], PARSERS.get(typ["Kind"], str))(value["Text"])


def precision_and_scale(typ: Json) -> list[int]:
    return [int(n) for n in re.findall(r"\d+", typ["SQL"])]


def scalar(value: object) -> Json:
    if value is None:
        return None
    if isinstance(value, bytes):
        return {"Text": "\\x" + value.hex()}
    if isinstance(value, dt.timedelta):
        return interval(0, 0, value // dt.timedelta(microseconds=1) * 1000)
    return {"Text": str(value)}


def interval(months: int, days: int, nanoseconds: int) -> Json:
    return scalar(f"{months} months {days} days {nanoseconds // 1000} microseconds")


def timestamp_ns(nanoseconds: int) -> Json:
    seconds, fraction = divmod(nanoseconds, 10**9)
    return scalar(f"{EPOCH + dt.timedelta(seconds=seconds)}.{fraction:09}")


def serve(write: Callable[[str, Json], None], read: Callable[[str], Result] | None = None) -> None:
    for line in sys.stdin:
        request = json.loads(line)
        answer: Json = {}
        try:
            if read and request["Table"] is None:
                typ, rows = read(request["Path"])
                answer = {"Type": typ, "Rows": [{"ID": key, "V": value} for key, value in rows]}
            else:
                write(request["Path"], request["Table"])
        except Exception as error:
            answer = {"Error": repr(error)}
        print(json.dumps(answer), flush=True)
