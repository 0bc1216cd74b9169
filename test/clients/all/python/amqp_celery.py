"""Runs a Celery client and a worker with three queues against the brokers on two local ports."""
import subprocess
import sys
import time

from celery import Celery

IS_WORKER = sys.argv[3:] != []
QUEUES = ["celery", "mail", "reports"]
BACKLOG = 40

app = Celery("checks", broker=f"amqp://guest:guest@127.0.0.1:{sys.argv[2 if IS_WORKER else 1]}//", backend="rpc://")
app.conf.broker_transport_options = {"confirm_publish": True}


@app.task(name="now")
def now():
    return time.time()


@app.task(name="flaky", bind=True)
def flaky(task):
    if task.request.retries < 2:
        raise task.retry(countdown=0.1)
    return task.request.retries


def check_turns(backlog):
    """No queue waits until another is empty."""
    times = [[result.get(timeout=90) for result in results] for results in backlog]
    assert max(map(min, times)) < min(map(max, times)), "a queue was emptied before another had its turn"


def check():
    assert flaky.delay().get(timeout=90) == 2
    # The worker holds these unacknowledged, and must raise its prefetch to receive anything else.
    for _ in range(10):
        now.apply_async(countdown=3600)
    due = time.time() + 1
    assert now.apply_async(countdown=1, queue="mail").get(timeout=60) >= due
    assert len(app.control.ping(timeout=60, limit=1)) == 1


if __name__ == "__main__":
    if IS_WORKER:
        app.worker_main(sys.argv[3:])
    else:
        waiting = [[now.apply_async(queue=queue) for _ in range(BACKLOG)] for queue in QUEUES]
        options = ["worker", "--concurrency=1", "--task-events", "--queues", ",".join(QUEUES)]
        with subprocess.Popen([sys.executable, *sys.argv, *options]) as worker:
            try:
                check_turns(waiting)
                check()
            finally:
                worker.terminate()
