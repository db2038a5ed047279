"""Delta Lake tables in a directory."""

import protocol
from arrow_peer import to_arrow
from deltalake import write_deltalake

protocol.serve(lambda path, table: write_deltalake(path, to_arrow(table)))
