"""Extracts the text of letters from PDF files."""

import io

import pyarrow as pa
from pypdf import PdfReader


def extract(rows: pa.RecordBatch) -> dict[str, list[str | None]]:
    """Returns the first line of each file as its subject, and the rest as its body. An exception rejects the file."""
    columns: dict[str, list[str | None]] = {"subject": [], "body": [], "error": []}
    for content in rows["content"].to_pylist():
        text = "\n".join(page.extract_text() for page in PdfReader(io.BytesIO(content)).pages).strip()
        subject, _, body = text.partition("\n")
        columns["subject"].append(subject)
        columns["body"].append(body)
        columns["error"].append(None if text else "the file has no text; it may be a scan")
    return columns
