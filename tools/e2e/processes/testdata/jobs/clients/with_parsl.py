import parsl
from parsl.executors import HighThroughputExecutor
from parsl.launchers import SrunLauncher
from parsl.providers import SlurmProvider


@parsl.python_app
def double(x):
    return 2 * x


provider = SlurmProvider(exclusive=False, launcher=SrunLauncher())
with parsl.load(parsl.Config(usage_tracking=0, executors=[HighThroughputExecutor(provider=provider, max_workers_per_node=1)])):
    print(double(7).result())
