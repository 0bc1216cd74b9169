"""Produces one record with librdkafka for each configuration in argv[1], and prints each outcome."""
import json
import sys
import time

from confluent_kafka import Producer

for config in json.loads(sys.argv[1]):
    token = config.pop("token", None)
    if token:
        config["oauth_cb"] = lambda _: (token, time.time() + 3600)
    outcomes = []
    producer = Producer({**config, "enable.idempotence": True, "error_cb": outcomes.append})
    producer.produce("orders", b"librdkafka", on_delivery=lambda error, _: outcomes.append(error))
    while not outcomes:
        producer.poll(0.05)
    print(outcomes[0].name() if outcomes[0] else "ok")
    # A producer that is still reconnecting can crash the interpreter's exit. Closing waits for unsent records.
    producer.purge()
    producer.close()
