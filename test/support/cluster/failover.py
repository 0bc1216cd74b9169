"""The Kafka client of failover.test.ts. Prints one JSON line per step; the test kills a node at each "kill"."""
import json
import sys
import time
from collections import Counter

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

brokers, total, rounds, partitions = sys.argv[1], *map(int, sys.argv[2:])
common = {"bootstrap.servers": brokers, "reconnect.backoff.max.ms": 200, "log_level": 2}
failures = []


def report(value):
    print(json.dumps(value), flush=True)


def on_delivery(error, _message):
    if error:
        failures.append(str(error))


def committed_offset(client):
    """librdkafka does not repeat this request if the coordinator that it knew has moved. It looks up the new one."""
    for attempts_left in reversed(range(100)):
        try:
            return client.committed([TopicPartition("orders", 0)])[0].offset
        except KafkaException as error:
            has_moved = error.args[0].code() in (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS)
            if not has_moved or attempts_left == 0:
                raise
            time.sleep(0.2)


consumer = Consumer({**common, "group.id": "readers", "auto.offset.reset": "earliest", "enable.partition.eof": True})
outsider = Consumer({**common, "group.id": "transactional"})

# This transaction stays open while the nodes are killed.
transactional = Producer({**common, "transactional.id": "long", "transaction.timeout.ms": 600000})
transactional.init_transactions()
transactional.begin_transaction()
transactional.send_offsets_to_transaction([TopicPartition("orders", 0, 7)], outsider.consumer_group_metadata())

producer = Producer({**common, "enable.idempotence": True, "on_delivery": on_delivery})
for step in range(rounds):
    transactional.produce("orders", f"transaction {step}", partition=step % partitions)
    transactional.flush()
    first, last = total * step // rounds, total * (step + 1) // rounds
    for number in range(first, last):
        producer.produce("orders", str(number), partition=number % partitions)
        if number % 20 == 0:
            producer.poll(0.002)
        if number == first + (last - first) // 4:
            report("kill")
    producer.flush()
    report("restart")
    sys.stdin.readline()
transactional.commit_transaction()

seen, finished, latest, reordered = Counter(), set(), {}, 0
consumer.subscribe(["orders"])
while len(finished) < partitions:
    message = consumer.poll()
    if message.error():
        if message.error().code() == KafkaError._PARTITION_EOF:
            finished.add(message.partition())
        continue
    value = message.value().decode()
    seen[value] += 1
    if value.isdigit():
        reordered += int(value) < latest.get(message.partition(), 0)
        latest[message.partition()] = int(value)
consumer.close()

report({
    "failures": failures[:5],
    "distinct": len(seen),
    "read": sum(seen.values()),
    "reordered": reordered,
    "offset": committed_offset(outsider),
})
for client in (outsider, transactional, producer):
    client.close()
