from dask.distributed import Client
from dask_jobqueue import SLURMCluster

if __name__ == "__main__":
    with SLURMCluster(cores=1, memory="600MB") as cluster, Client(cluster) as client:
        cluster.scale(2)
        client.wait_for_workers(2)
        first, second = client.nthreads()
        # The numbers must get from one worker's job to the other's.
        numbers = client.submit(range, 1000, workers=first)
        print(client.submit(sum, numbers, workers=second).result(), len(client.nthreads()))
