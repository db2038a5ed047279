"""A model of pump failures, and the pipeline step that applies it."""

import json
import math
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pyarrow


def features(celsius: float, vibration: float) -> list[float]:
    if vibration < 0:
        raise ValueError("the vibration is negative")
    return [1, (celsius - 70) / 30, (vibration - 5) / 5]


def probability(weights: list[float], inputs: list[float]) -> float:
    return 1 / (1 + math.exp(-sum(w * x for w, x in zip(weights, inputs, strict=True))))


class Score:
    def __init__(self, model: str) -> None:
        self.weights: list[float] = json.loads(Path(model).read_text())

    def __call__(self, rows: "pyarrow.RecordBatch") -> list[float]:
        return [round(probability(self.weights, features(**row)), 2) for row in rows.to_pylist()]
