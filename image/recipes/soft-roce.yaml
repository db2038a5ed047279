# RoCE in software on any network card, to try RDMA without hardware. Nodes need the extension rdma too.
name: soft-roce
modules: [crc32_generic, rdma_rxe]
