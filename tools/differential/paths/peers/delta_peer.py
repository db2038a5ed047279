"""Delta Lake tables in a directory."""

import protocol
from arrow_peer import to_arrow
from deltalake import write_deltalake

# deltalake rounds the statistics of decimals to floats, and then cannot parse them.
ONLY_ID_STATISTICS = {"delta.dataSkippingNumIndexedCols": "1"}

protocol.serve(lambda path, table: write_deltalake(path, to_arrow(table), configuration=ONLY_ID_STATISTICS))
