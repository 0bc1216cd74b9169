"""ack_gap.py BROKERS TOPIC PID...: sends 1,000 messages/s, kills the leader, and prints its id and the longest ack gap in ms."""
import os
import signal
import sys
import time

from confluent_kafka import Producer

brokers, topic, *pids = sys.argv[1:]
producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True, "log_level": 0})
acks = []


def delivered(error, _message):
    if error:
        sys.exit(str(error))
    acks.append(time.monotonic())


def send_until_acknowledged(count):
    start, sent = time.monotonic(), 0
    while len(acks) < count:
        while sent < (time.monotonic() - start) * 1000:
            producer.produce(topic, b"x" * 1024, partition=0, on_delivery=delivered)
            sent += 1
        producer.poll(0.001)


send_until_acknowledged(2000)
leader = producer.list_topics(topic).topics[topic].partitions[0].leader
del acks[:-1]
os.kill(int(pids[leader - 1]), signal.SIGKILL)
send_until_acknowledged(2000)
producer.flush()
print(leader, max(b - a for a, b in zip(acks, acks[1:])) * 1000)
