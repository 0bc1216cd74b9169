"""Runs a Celery worker and its client against the broker on the given local port."""
import subprocess
import sys
import time

from celery import Celery

app = Celery("checks", broker=f"amqp://guest:guest@127.0.0.1:{sys.argv[1]}//", backend="rpc://")


@app.task(name="now")
def now():
    return time.time()


@app.task(name="flaky", bind=True)
def flaky(task):
    if task.request.retries < 2:
        raise task.retry(countdown=0.1)
    return task.request.retries


def check():
    assert flaky.delay().get(timeout=90) == 2
    # The worker holds these unacknowledged, and must raise its prefetch to receive anything else.
    for _ in range(10):
        now.apply_async(countdown=3600)
    due = time.time() + 1
    assert now.apply_async(countdown=1).get(timeout=60) >= due
    assert len(app.control.ping(timeout=60, limit=1)) == 1


if __name__ == "__main__":
    if sys.argv[2:]:
        app.worker_main(sys.argv[2:])
    else:
        with subprocess.Popen([sys.executable, *sys.argv, "worker", "--concurrency=1", "--task-events"]) as worker:
            try:
                check()
            finally:
                worker.terminate()
