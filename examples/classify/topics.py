"""A logistic regression over the words of a ticket. To train it, run: python3 topics.py TRAINING.csv > model.json"""

import csv
import json
import re
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray


def stems(ticket: dict[str, str]) -> set[str]:
    return {word[:5] for word in re.findall("[a-z]{3,}", f"{ticket['subject']} {ticket['body']}".lower())}


def features(tickets: list[dict[str, str]], vocabulary: list[str]) -> NDArray[np.float64]:
    return np.array([[stem in found for stem in vocabulary] for found in map(stems, tickets)], dtype=np.float64)


def softmax(scores: NDArray[np.float64]) -> NDArray[np.float64]:
    odds = np.exp(scores - scores.max(axis=1, keepdims=True))
    return np.asarray(odds / odds.sum(axis=1, keepdims=True))


class Classify:
    """The pipeline's step. Each process creates it once, and calls it with each batch."""

    def __init__(self, model: str) -> None:
        saved = json.loads(Path(model).read_text())
        self.topics = np.array(saved["topics"])
        self.vocabulary = list(saved["weights"])
        self.weights = np.array(list(saved["weights"].values()))

    def __call__(self, tickets: pa.RecordBatch) -> dict[str, Any]:
        x = features(tickets.to_pylist(), self.vocabulary)
        if not x.any(axis=1).all():
            raise ValueError("the model knows none of the ticket's words")
        chances = softmax(x @ self.weights)
        return {"topic": self.topics[chances.argmax(axis=1)], "confidence": chances.max(axis=1)}


def train(tickets: list[dict[str, str]]) -> dict[str, Any]:
    topics, vocabulary = sorted({t["topic"] for t in tickets}), sorted({s for t in tickets for s in stems(t)})
    x = features(tickets, vocabulary)
    y = np.array([[t["topic"] == topic for topic in topics] for t in tickets])
    weights = np.zeros((len(vocabulary), len(topics)))
    for _ in range(300):  # gradient descent with an L2 penalty
        weights -= x.T @ (softmax(x @ weights) - y) / len(x) + 0.001 * weights
    return {"topics": topics, "weights": dict(zip(vocabulary, weights.round(2).tolist(), strict=True))}


if __name__ == "__main__":
    with open(sys.argv[1], newline="") as file:
        print(json.dumps(train(list(csv.DictReader(file)))))
