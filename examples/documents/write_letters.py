"""Writes the PDF files in letters/. Run it in this directory."""

from pathlib import Path

LETTERS = {
    "charge": ("Double charge", "I see two payments on my card for one subscription."),
    "invoice": ("VAT number", "Please add our VAT number to the invoice for April."),
    "parcel": ("Parcel lost", "Tracking stopped a week ago and the carrier cannot find my parcel."),
    "password": ("Password reset", "The reset link does not arrive and I cannot log in."),
    "scan": (),  # Like a scanned page, it has no text.
}


def pdf(lines: tuple[str, ...]) -> bytes:
    """Returns a document of one page. The lines must be ASCII, without parentheses and backslashes."""
    text = "BT /F1 12 Tf 18 TL 72 770 Td " + " ".join(f"({line}) Tj T*" for line in lines) + " ET"
    objects = [
        "<< /Type /Catalog /Pages 2 0 R >>",
        "<< /Type /Pages /Kids [3 0 R] /Count 1 >>",
        "<< /Type /Page /Parent 2 0 R /MediaBox [0 0 595 842] /Contents 4 0 R "
        "/Resources << /Font << /F1 5 0 R >> >> >>",
        f"<< /Length {len(text)} >>\nstream\n{text}\nendstream",
        "<< /Type /Font /Subtype /Type1 /BaseFont /Helvetica >>",
    ]
    body = "%PDF-1.4\n%\xe2\xe3\xcf\xd3\n"  # The second line marks the file as binary.
    index = f"xref\n0 {len(objects) + 1}\n0000000000 65535 f \n"
    for number, content in enumerate(objects, 1):
        index += f"{len(body):010} 00000 n \n"
        body += f"{number} 0 obj\n{content}\nendobj\n"
    trailer = f"trailer\n<< /Size {len(objects) + 1} /Root 1 0 R >>\nstartxref\n{len(body)}\n%%EOF\n"
    return (body + index + trailer).encode("latin-1")


if __name__ == "__main__":
    for name, lines in LETTERS.items():
        Path("letters", f"{name}.pdf").write_bytes(pdf(lines))
