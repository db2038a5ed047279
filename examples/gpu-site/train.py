"""Trains a logistic regression on synthetic pump readings. Each task of the step has its own share of them."""

import json
import os
import random
import socket
import sys
import time
from pathlib import Path
from typing import TextIO

from pumps import features, probability


def connect(rank: int, tasks: int) -> list[TextIO]:
    """Returns the connections between task 0 and the other tasks."""
    port = int(os.environ["MASTER_PORT"])
    if rank == 0:
        with socket.create_server(("", port)) as server:
            return [server.accept()[0].makefile("rw") for _ in range(tasks - 1)]
    while True:
        try:
            return [socket.create_connection((os.environ["MASTER_ADDR"], port)).makefile("rw")]
        except ConnectionRefusedError:  # Task 0 is still starting.
            time.sleep(0.2)


def all_reduce(values: list[float], rank: int, peers: list[TextIO]) -> list[float]:
    """Returns the element-wise sum of the values of all tasks."""
    if rank == 0:
        values = [sum(terms) for terms in zip(values, *(json.loads(p.readline()) for p in peers), strict=True)]
    for peer in peers:
        print(json.dumps(values), file=peer, flush=True)
    return values if rank == 0 else list(json.loads(peers[0].readline()))


def main() -> None:
    rank, tasks = int(os.environ["SLURM_PROCID"]), int(os.environ["SLURM_NTASKS"])
    print(f"task {rank} on {socket.gethostname()} has GPU {os.environ.get('CUDA_VISIBLE_DEVICES')}")
    peers, generator = connect(rank, tasks), random.Random(rank)
    readings = [(generator.uniform(40, 100), generator.uniform(0, 10)) for _ in range(200)]
    samples = [(features(celsius, vibration), celsius + 5 * vibration > 105) for celsius, vibration in readings]
    weights = [0.0, 0.0, 0.0]
    for _ in range(50):
        errors = [(x, probability(weights, x) - failed) for x, failed in samples]
        gradient = all_reduce([sum(x[i] * error for x, error in errors) for i in range(len(weights))], rank, peers)
        weights = [w - 4 * g / (tasks * len(samples)) for w, g in zip(weights, gradient, strict=True)]
    if rank == 0:
        Path(sys.argv[1]).write_text(json.dumps(weights))


if __name__ == "__main__":
    main()
