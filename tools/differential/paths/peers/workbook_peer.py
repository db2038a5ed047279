"""Excel workbooks. A column has no type, so all cells are reported as text."""

import datetime as dt

import openpyxl
import protocol
from protocol import Json, Result


def write(path: str, table: Json) -> None:
    book = openpyxl.Workbook()
    book.active.append(["id", "v"])
    for row in table["Rows"]:
        book.active.append([row["ID"], protocol.parse_scalar(table["Type"], row["V"])])
    book.save(path)


def value(cell: openpyxl.cell.Cell) -> Json:
    if isinstance(cell.value, dt.datetime) and "h" not in cell.number_format:
        return protocol.scalar(cell.value.date())
    return protocol.scalar(cell.value)


def read(path: str) -> Result:
    rows = openpyxl.load_workbook(path).active.iter_rows(min_row=2, max_col=2)
    return "VARCHAR", [(key.value, value(cell)) for key, cell in rows]


protocol.serve(write, read)
