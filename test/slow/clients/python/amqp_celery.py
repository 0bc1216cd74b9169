"""Runs a Celery client, a worker with three queues and Flower against the brokers on two local ports."""
import json
import os
import subprocess
import sys
import time
import urllib.request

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


def check_flower():
    """Flower learns the queues from the worker, and their lengths from the management API."""
    port, management = os.environ["FREE_PORT"], os.environ["MANAGEMENT_PORT"]
    options = ["--address=127.0.0.1", f"--port={port}", f"--broker-api=http://guest:guest@127.0.0.1:{management}/api/"]
    command = [sys.executable, "-m", "celery", "--broker", app.conf.broker_url, "flower", *options]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get(path):
        try:
            return json.load(opener.open(f"http://127.0.0.1:{port}/api/{path}", timeout=30))
        except OSError:
            return {}

    with subprocess.Popen(command, env={**os.environ, "FLOWER_UNAUTHENTICATED_API": "true"}) as flower:
        try:
            expected, deadline = {"celery": (10, 1), "mail": (0, 1), "reports": (0, 1)}, time.time() + 90
            while True:
                get("workers?refresh=1")
                queues = get("queues/length").get("active_queues", [])
                lengths = {queue["name"]: (queue["messages"], queue["consumers"]) for queue in queues}
                if lengths == expected:
                    break
                assert time.time() < deadline, lengths
                time.sleep(0.5)
        finally:
            flower.terminate()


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
                check_flower()
            finally:
                worker.terminate()
