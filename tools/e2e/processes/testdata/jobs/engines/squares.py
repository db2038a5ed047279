"""A Toil workflow: two jobs square a number each, and a third adds the results."""
import os

from toil.common import Toil
from toil.job import Job

SMALL = {"cores": 1, "memory": "200M", "disk": "1M"}


def square(n):
    assert "SLURM_JOB_ID" in os.environ
    return n * n


def fan_out(job):
    parts = [job.addChildFn(square, n, **SMALL).rv() for n in (3, 4)]
    return job.addFollowOnFn(total, parts, **SMALL).rv()


def total(parts):
    return sum(parts)


if __name__ == "__main__":
    with Toil(Job.Runner.getDefaultArgumentParser().parse_args()) as toil:
        print(toil.start(Job.wrapJobFn(fan_out, **SMALL)))
