import subprocess
import time
from pathlib import Path

from jupyter_client import BlockingKernelClient

job = subprocess.check_output(["sbatch", "--parsable", "-w", "n3", "--wrap", "python -m ipykernel --ip 0.0.0.0 -f $PWD/kernel.json"], text=True)
file = Path("kernel.json")
while not file.exists() or not file.read_text().rstrip().endswith("}"):
    time.sleep(0.1)
client = BlockingKernelClient(connection_file=str(file))
client.load_connection_file()
client.ip = "n3"
client.start_channels()
client.wait_for_ready()
client.execute_interactive("import socket; print(socket.gethostname())")
subprocess.check_call(["scancel", job.strip()])
